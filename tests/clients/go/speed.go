package main

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// latency produces one record at a time to partition 0. It prints a line after the first acknowledgement, and at the end
// the 99th percentile of the others in milliseconds.
func latency(bootstrap, topic string, perSecond int, duration time.Duration) {
	c := client(bootstrap, kgo.ProducerLinger(0))
	defer c.Close()
	send := func() time.Duration {
		begun := time.Now()
		check(c.ProduceSync(context.Background(), &kgo.Record{Topic: topic, Value: make([]byte, 100)}).FirstErr())
		return time.Since(begun)
	}
	send()
	fmt.Println("connected")
	var times []time.Duration
	ticks := time.Tick(time.Second / time.Duration(perSecond))
	for begun := time.Now(); time.Since(begun) < duration; <-ticks {
		times = append(times, send())
	}
	slices.Sort(times)
	fmt.Println(times[len(times)*99/100].Seconds() * 1e3)
}

// drain consumes the first records of a partition without printing them.
func drain(bootstrap, topic string, partition int32, records int) {
	each(bootstrap, topic, partition, kgo.NewOffset().AtStart(), records, func(*kgo.Record) {})
}
