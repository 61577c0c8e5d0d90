package main

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// writer runs transactions of equal size.
type writer struct {
	*kgo.Client
	partitions, records int
	value               []byte
}

// newWriter returns a writer of one small record for each partition.
func newWriter(bootstrap, topic, id string, version, partitions int) writer {
	options := append(transactional(id, version), kgo.DefaultProduceTopic(topic), kgo.ProducerBatchCompression(kgo.NoCompression()))
	return writer{client(bootstrap, options...), partitions, partitions, make([]byte, 100)}
}

func (w writer) run(end kgo.TransactionEndTry) {
	ctx, cancel := context.WithTimeout(context.Background(), deadline)
	defer cancel()
	check(w.BeginTransaction())
	for number := range w.records {
		record := &kgo.Record{Partition: int32(number % w.partitions), Value: w.value}
		w.Produce(ctx, record, func(_ *kgo.Record, err error) { check(err) })
	}
	check(w.Flush(ctx))
	check(w.EndTransaction(ctx, end))
}

// transactionRate prints the number of transactions that the producers commit per second, each one after the other.
func transactionRate(bootstrap, topic string, version, partitions, producers int, duration time.Duration) {
	var count atomic.Int64
	var ready, all sync.WaitGroup
	ready.Add(producers)
	for number := range producers {
		all.Go(func() {
			w := newWriter(bootstrap, topic, fmt.Sprintf("rate-%d", number), version, partitions)
			defer w.Close()
			w.run(kgo.TryCommit)
			ready.Done()
			ready.Wait()
			for begun := time.Now(); time.Since(begun) < duration; count.Add(1) {
				w.run(kgo.TryCommit)
			}
		})
	}
	ready.Wait()
	begun := time.Now()
	all.Wait()
	fmt.Println(float64(count.Load()) / time.Since(begun).Seconds())
}

// transactionGap is commitGap for transactions.
func transactionGap(bootstrap, topic string, partitions int, duration time.Duration) {
	w := newWriter(bootstrap, topic, "gap", 2, partitions)
	w.run(kgo.TryCommit)
	find := kmsg.NewPtrFindCoordinatorRequest()
	find.CoordinatorType, find.CoordinatorKeys = 1, []string{"gap"}
	found, err := find.RequestWith(context.Background(), w)
	check(err)
	fmt.Println(found.Coordinators[0].NodeID)
	last, longest := time.Now(), time.Duration(0)
	for begun := last; last.Sub(begun) < duration; last = time.Now() {
		w.run(kgo.TryCommit)
		longest = max(longest, time.Since(last))
	}
	fmt.Println(longest.Milliseconds())
}

// fillTransactions writes transactions with records of 1,000 bytes to partition 0, and aborts the first of every ten.
func fillTransactions(bootstrap, topic string, transactions, records int) {
	w := newWriter(bootstrap, topic, "fill", 2, 1)
	w.records, w.value = records, make([]byte, 1000)
	for number := range transactions {
		w.run(number%10 != 0)
	}
}

// readTime prints the seconds from the first to the last of so many records.
func readTime(bootstrap, topic, isolation string, records int) {
	levels := map[string]kgo.IsolationLevel{"read_committed": kgo.ReadCommitted(), "read_uncommitted": kgo.ReadUncommitted()}
	c := client(bootstrap, kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(levels[isolation]))
	ctx, cancel := context.WithTimeout(context.Background(), deadline)
	defer cancel()
	seen := c.PollFetches(ctx).NumRecords()
	begun := time.Now()
	for seen < records {
		seen += c.PollFetches(ctx).NumRecords()
		check(ctx.Err())
	}
	fmt.Println(time.Since(begun).Seconds())
}

// fillTransactionalIDs initializes ids of 40 characters over several connections.
func fillTransactionalIDs(bootstrap, prefix string, count, connections int) {
	var all sync.WaitGroup
	for first := range connections {
		all.Go(func() {
			c := client(bootstrap, quickRetries()...)
			defer c.Close()
			for number := first; number < count; number += connections {
				request := kmsg.NewPtrInitProducerIDRequest()
				request.TransactionalID = kmsg.StringPtr(fmt.Sprintf("%s%0*d", prefix, 40-len(prefix), number))
				request.TransactionTimeoutMillis = 60_000
				response, err := request.RequestWith(context.Background(), c)
				check(err)
				check(kerr.ErrorForCode(response.ErrorCode))
			}
		})
	}
	all.Wait()
}
