package main

import (
	"bufio"
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// newShareGroup returns the options for a new group that starts at the earliest offsets.
func newShareGroup(bootstrap, topic string) []kgo.Opt {
	group := rand.Text()
	setConfig(bootstrap, kmsg.ConfigResourceTypeGroupConfig, group, "share.auto.offset.reset", "earliest")
	// The brokers apply the config after the response.
	time.Sleep(200 * time.Millisecond)
	return []kgo.Opt{kgo.ShareGroup(group), kgo.ConsumeTopics(topic)}
}

// pollRecords returns the number of records that arrive within the timeout.
func pollRecords(c *kgo.Client, timeout time.Duration) (records int) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	for records == 0 && ctx.Err() == nil {
		records = c.PollFetches(ctx).NumRecords()
	}
	return records
}

func awaitRecords(c *kgo.Client) {
	if pollRecords(c, deadline) == 0 {
		fail(fmt.Sprintf("no record within %s", deadline))
	}
}

// shareStart prints the ms from the start of a member of a new group until its first record.
func shareStart(bootstrap, topic string) {
	options := newShareGroup(bootstrap, topic)
	begun := time.Now()
	c := client(bootstrap, options...)
	defer c.Close()
	awaitRecords(c)
	fmt.Println(time.Since(begun).Seconds() * 1e3)
}

// shareRate prints the records per second that one member accepts. It ends early at the end of the topic.
func shareRate(bootstrap, topic string, duration time.Duration) {
	checkResults := kgo.ShareAckCallback(func(_ *kgo.Client, results kgo.ShareAckResults) { check(results.Error()) })
	c := client(bootstrap, append(newShareGroup(bootstrap, topic), checkResults)...)
	defer c.Close()
	awaitRecords(c)
	records, begun, elapsed := 0, time.Now(), time.Duration(0)
	for elapsed < duration {
		polled := pollRecords(c, time.Second)
		if polled == 0 {
			break
		}
		records, elapsed = records+polled, time.Since(begun)
	}
	c.MarkAcks(kgo.AckAccept)
	check(c.FlushAcks(context.Background()))
	fmt.Println(float64(records) / elapsed.Seconds())
}

// shareGap consumes a backlog slowly, and prints a line at its first record. A line of standard input marks a failure. The
// program ends when it has recovered from that, and prints the longest time without a delivery, in ms.
func shareGap(bootstrap, topic string) {
	// More polls than the responses that were in flight can serve.
	const pollsAfterFailure = 50
	c := client(bootstrap, append(newShareGroup(bootstrap, topic), kgo.ShareMaxRecords(10), kgo.ShareMaxRecordsStrict(),
		kgo.MetadataMinAge(20*time.Millisecond), kgo.RetryBackoffFn(func(int) time.Duration { return 20 * time.Millisecond }))...)
	defer c.Close()
	awaitRecords(c)
	fmt.Println("started")
	var hasFailed atomic.Bool
	go func() {
		must(bufio.NewReader(os.Stdin).ReadString('\n'))
		hasFailed.Store(true)
	}()
	var longest time.Duration
	for left := pollsAfterFailure; left > 0; time.Sleep(2 * time.Millisecond) {
		begun := time.Now()
		awaitRecords(c)
		if longest = max(longest, time.Since(begun)); hasFailed.Load() {
			left--
		}
	}
	fmt.Println(longest.Seconds() * 1e3)
}
