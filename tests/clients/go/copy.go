package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kversion"
)

const copyGroup = "copy"

// The copy job aborts one in so many transactions on purpose.
const abortInterval = 7

// copyEvent describes a transaction. It is printed before the first write, and again once the outcome is known.
type copyEvent struct {
	Name string `json:"name"`
	// unknown, committed or aborted
	Outcome string   `json:"outcome"`
	Group   string   `json:"group"`
	Reads   []string `json:"reads"`
	Writes  []string `json:"writes"`
}

// quickRetries replaces the default backoff of several seconds, which would hide the duration of an interruption.
func quickRetries() []kgo.Opt {
	return []kgo.Opt{kgo.RequestRetries(1_000_000), kgo.MetadataMinAge(20 * time.Millisecond),
		kgo.RetryBackoffFn(func(int) time.Duration { return 20 * time.Millisecond })}
}

// transactional returns the options of a producer that speaks version 1 or 2 of the transaction protocol.
func transactional(id string, version int) []kgo.Opt {
	options := append(quickRetries(), kgo.TransactionalID(id))
	if version < 2 {
		options = append(options, kgo.MaxVersions(kversion.V3_7_0()))
	}
	return options
}

// copyJob copies the topic to TOPIC-copy as a member of a group, and appends the name of the transaction to each
// value. After an error it continues with a new client, as a restarted application would. Unless it is
// patient, its timeouts are a few seconds.
func copyJob(bootstrap, topic, id string, version int, patient bool) {
	options := append(transactional(id, version), kgo.SeedBrokers(strings.Split(bootstrap, ",")...),
		kgo.DefaultProduceTopic(topic+"-copy"), kgo.RecordPartitioner(kgo.RoundRobinPartitioner()),
		kgo.ConsumerGroup(copyGroup), kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.HeartbeatInterval(200*time.Millisecond), kgo.FetchMaxWait(200*time.Millisecond))
	if !patient {
		options = append(options,
			kgo.TransactionTimeout(4*time.Second), kgo.SessionTimeout(2*time.Second), kgo.RebalanceTimeout(5*time.Second))
	}
	if file := os.Getenv("CLIENT_CONFIG"); file != "" {
		options = append(options, security(file)...)
	}
	for number := 0; ; {
		session, err := kgo.NewGroupTransactSession(options...)
		check(err)
		for ; err == nil; number++ {
			err = copyRecords(session, fmt.Sprintf("%s/%d/%d", id, os.Getpid(), number), number%abortInterval != 1)
		}
		printError(err)
		session.Close()
	}
}

func printError(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, time.Now().Format(time.StampMilli), err)
	}
}

// copyRecords copies the next records in one transaction.
func copyRecords(session *kgo.GroupTransactSession, name string, commits bool) error {
	ctx := context.Background()
	event := copyEvent{Name: name, Outcome: "unknown", Group: copyGroup}
	var copies []*kgo.Record
	fetches := session.PollRecords(ctx, 200)
	printError(fetches.Err())
	fetches.EachRecord(func(r *kgo.Record) {
		value := string(r.Value) + " " + name
		event.Reads = append(event.Reads, string(r.Value))
		event.Writes = append(event.Writes, value)
		copies = append(copies, kgo.StringRecord(value))
	})
	if len(copies) == 0 {
		return nil
	}
	out := json.NewEncoder(os.Stdout)
	check(out.Encode(event))
	if err := session.Begin(); err != nil {
		return err
	}
	err := session.ProduceSync(ctx, copies...).FirstErr()
	printError(err)
	committed, err := session.End(ctx, kgo.TransactionEndTry(commits && err == nil))
	if err != nil {
		return err
	}
	event.Outcome = "aborted"
	if committed {
		event.Outcome = "committed"
	}
	return out.Encode(event)
}

// readCommitted prints each committed record until the process is killed.
func readCommitted(bootstrap, topic string) {
	c := client(bootstrap, append(quickRetries(), kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()))...)
	for {
		fetches := c.PollFetches(context.Background())
		printError(fetches.Err())
		fetches.EachRecord(func(r *kgo.Record) {
			fmt.Printf(`{"topic": %q, "partition": %d, "offset": %d, "value": %q}`+"\n", r.Topic, r.Partition, r.Offset, r.Value)
		})
	}
}
