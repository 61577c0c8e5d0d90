package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// shareMember prints the events of ../README.md.
type shareMember struct {
	client *kgo.Client
	lock   sync.Mutex
	// By partition: true if all acknowledgements since the last commit have succeeded.
	results map[int32]bool
}

func share(bootstrap, topic, group, mode string) {
	m := &shareMember{results: map[int32]bool{}}
	options := []kgo.Opt{kgo.ShareGroup(group), kgo.ConsumeTopics(topic), kgo.ShareAckCallback(m.completed)}
	if mode == "record_limit" {
		options = append(options, kgo.ShareMaxRecords(10), kgo.ShareMaxRecordsStrict())
	}
	m.client = client(bootstrap, options...)
	defer m.client.Close()
	ctx, cancel := context.WithCancel(context.Background())
	go func() {
		defer cancel()
		must(io.ReadAll(os.Stdin))
	}()
	for previous := time.Now(); ctx.Err() == nil; {
		begun := time.Now()
		poll, stop := context.WithTimeout(ctx, 100*time.Millisecond)
		fetches := m.client.PollFetches(poll)
		stop()
		fetches.EachError(func(_ string, _ int32, err error) {
			if err != poll.Err() {
				fmt.Fprintln(os.Stderr, "consumer:", err)
			}
		})
		fetches.EachRecord(func(r *kgo.Record) { printShareEvent("delivered", previous, r) })
		m.acknowledge(ctx, fetches.Records())
		previous = begun
	}
}

func (m *shareMember) acknowledge(ctx context.Context, records []*kgo.Record) {
	var renewed, finished []*kgo.Record
	isHeld := false
	for _, r := range records {
		switch action, _, _ := strings.Cut(string(r.Value), "-"); {
		case action == "release" && r.DeliveryCount() == 1:
			r.Ack(kgo.AckRelease)
			continue
		case action == "renew" || action == "hold":
			renewed = append(renewed, r)
			isHeld = isHeld || action == "hold"
		}
		finished = append(finished, r)
	}
	for len(renewed) > 0 {
		m.commit("renewed", renewed, func(*kgo.Record) kgo.AckStatus { return kgo.AckRenew })
		if !isHeld || ctx.Err() != nil {
			break
		}
		time.Sleep(500 * time.Millisecond)
	}
	m.commit("finished", finished, func(r *kgo.Record) kgo.AckStatus {
		if strings.HasPrefix(string(r.Value), "reject-") {
			return kgo.AckReject
		}
		return kgo.AckAccept
	})
}

// commit acknowledges records, and prints those that the broker has confirmed.
func (m *shareMember) commit(kind string, records []*kgo.Record, status func(*kgo.Record) kgo.AckStatus) {
	for _, r := range records {
		r.Ack(status(r))
	}
	check(m.client.FlushAcks(context.Background()))
	m.lock.Lock()
	defer m.lock.Unlock()
	for _, r := range records {
		if m.results[r.Partition] {
			printShareEvent(kind, time.Now(), r)
		}
	}
	clear(m.results)
}

func (m *shareMember) completed(_ *kgo.Client, results kgo.ShareAckResults) {
	m.lock.Lock()
	defer m.lock.Unlock()
	for _, result := range results {
		hasSucceeded, isKnown := m.results[result.Partition]
		m.results[result.Partition] = result.Err == nil && (hasSucceeded || !isKnown)
	}
}

func printShareEvent(kind string, at time.Time, r *kgo.Record) {
	fmt.Println(kind, at.UnixMicro(), r.Partition, r.Offset, r.DeliveryCount(), string(r.Value))
}

// shareLag prints the lag of each partition of a share group.
func shareLag(bootstrap, group string) {
	c := client(bootstrap)
	defer c.Close()
	request := kmsg.NewPtrDescribeShareGroupOffsetsRequest()
	request.Groups = []kmsg.DescribeShareGroupOffsetsRequestGroup{{GroupID: group}}
	described := must(request.RequestWith(context.Background(), c)).Groups[0]
	check(kerr.ErrorForCode(described.ErrorCode))
	for _, topic := range described.Topics {
		for _, partition := range topic.Partitions {
			check(kerr.ErrorForCode(partition.ErrorCode))
			fmt.Println(partition.Lag)
		}
	}
}
