package main

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	soakPartitions         = 3
	soakKeys               = 300
	soakTransactionRecords = 100
	soakRecordBytes        = 500
)

// soakRun numbers the committed records from 0. A number determines the partition and the key of its record.
type soakRun struct {
	bootstrap, topic, compacted string
	// The time after which a new client replaces a producer or a member.
	period time.Duration
	// The number of committed records, once the producer has ended.
	total atomic.Int64
}

// soak writes transactions to both topics until the end of standard input. It fails unless each reader gets all committed
// records, and no aborted one.
func soak(bootstrap, topic, compacted string, period time.Duration) {
	run := &soakRun{bootstrap: bootstrap, topic: topic, compacted: compacted, period: period}
	setConfig(bootstrap, kmsg.ConfigResourceTypeGroupConfig, "queue", "share.auto.offset.reset", "earliest")
	setConfig(bootstrap, kmsg.ConfigResourceTypeGroupConfig, "queue", "share.isolation.level", "read_committed")
	// The brokers apply a config after the response.
	time.Sleep(time.Second)
	var readers sync.WaitGroup
	readers.Go(func() { run.readInGroup("classic", 0) })
	readers.Go(func() { run.readInGroup("consumer", 0, kgo.ServerSideBalancer()) })
	// During its pause, the records leave the local tier.
	readers.Go(func() { run.readInGroup("late", period) })
	readers.Go(run.readInQueue)
	run.total.Store(run.write())
	time.AfterFunc(deadline, func() { fail("a reader lacks committed records") })
	readers.Wait()
	run.readCompacted()
	fmt.Println(run.total.Load())
}

func (run *soakRun) write() (committed int64) {
	var hasEnded atomic.Bool
	go func() {
		must(io.ReadAll(os.Stdin))
		hasEnded.Store(true)
	}()
	ctx, ticks := context.Background(), time.Tick(100*time.Millisecond)
	for transaction := 0; !hasEnded.Load(); {
		c := client(run.bootstrap, kgo.TransactionalID("soak"), kgo.ProducerBatchCompression(kgo.NoCompression()))
		for begun := time.Now(); time.Since(begun) < run.period && !hasEnded.Load(); transaction++ {
			<-ticks
			commits := transaction%abortInterval != 1
			check(c.BeginTransaction())
			check(c.ProduceSync(ctx, run.records(committed, commits)...).FirstErr())
			check(c.EndTransaction(ctx, kgo.TransactionEndTry(commits)))
			if commits {
				committed += soakTransactionRecords
			}
		}
		c.Close()
	}
	return committed
}

// records returns those of one transaction. A value starts with its number, and a byte that is 1 if it is committed.
func (run *soakRun) records(first int64, commits bool) (records []*kgo.Record) {
	for number := first; number < first+soakTransactionRecords; number++ {
		value := make([]byte, soakRecordBytes)
		binary.BigEndian.PutUint64(value, uint64(number))
		if commits {
			value[8] = 1
		}
		key := strconv.AppendInt(nil, number%soakKeys, 10)
		for _, topic := range []string{run.topic, run.compacted} {
			records = append(records, &kgo.Record{Topic: topic, Partition: int32(number % soakPartitions), Key: key, Value: value})
		}
	}
	return records
}

// readFor passes the numbers of records to take, until the time has passed or isDone.
func readFor(c *kgo.Client, duration time.Duration, isDone func() bool, take func(int64)) {
	for begun := time.Now(); time.Since(begun) < duration && !isDone(); {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		fetches := c.PollFetches(ctx)
		if ctx.Err() == nil {
			check(fetches.Err())
		}
		cancel()
		fetches.EachRecord(func(r *kgo.Record) {
			if r.Value[8] != 1 {
				fail(fmt.Sprintf("an aborted record is delivered: %s-%d, offset %d", r.Topic, r.Partition, r.Offset))
			}
			take(int64(binary.BigEndian.Uint64(r.Value)))
		})
	}
}

func (run *soakRun) isAll(count int64) bool {
	return count > 0 && count == run.total.Load()
}

// readInGroup expects each record once and in order. Each member continues at the commit of the one before.
func (run *soakRun) readInGroup(group string, pause time.Duration, options ...kgo.Opt) {
	options = append(options, kgo.ConsumerGroup(group), kgo.ConsumeTopics(run.topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	var count int64
	var counts [soakPartitions]int64
	for isDone := func() bool { return run.isAll(count) }; !isDone(); {
		time.Sleep(pause)
		c := client(run.bootstrap, options...)
		readFor(c, run.period, isDone, func(number int64) {
			partition := number % soakPartitions
			if expected := counts[partition]*soakPartitions + partition; number != expected {
				fail(fmt.Sprintf("the group %s got record %d instead of %d", group, number, expected))
			}
			counts[partition]++
			count++
		})
		check(c.CommitUncommittedOffsets(context.Background()))
		c.Close()
	}
}

// readInQueue expects each record once, in any order.
func (run *soakRun) readInQueue() {
	var next int64
	ahead := map[int64]bool{}
	checkResults := kgo.ShareAckCallback(func(_ *kgo.Client, results kgo.ShareAckResults) { check(results.Error()) })
	for isDone := func() bool { return run.isAll(next) }; !isDone(); {
		c := client(run.bootstrap, kgo.ShareGroup("queue"), kgo.ConsumeTopics(run.topic), checkResults)
		readFor(c, run.period, isDone, func(number int64) {
			if number < next || ahead[number] {
				fail(fmt.Sprintf("the queue delivered record %d twice", number))
			}
			for ahead[number] = true; ahead[next]; next++ {
				delete(ahead, next)
			}
		})
		c.MarkAcks(kgo.AckAccept)
		check(c.FlushAcks(context.Background()))
		c.Close()
	}
}

// readCompacted expects the last record of each key, and at most half of all records.
func (run *soakRun) readCompacted() {
	c := client(run.bootstrap, kgo.ConsumeTopics(run.compacted), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	defer c.Close()
	var count, last int64
	total := run.total.Load()
	readFor(c, deadline, func() bool { return last == soakKeys }, func(number int64) {
		if count++; number >= total-soakKeys {
			last++
		}
	})
	if last != soakKeys || count > total/2 {
		fail(fmt.Sprintf("the compacted topic has %d of %d records, and the last one of %d keys", count, total, last))
	}
}
