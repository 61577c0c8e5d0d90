package main

import (
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// commit commits an offset for the first partitions of a topic.
func commit(c *connection, topic, group string, count int, offset int64) error {
	partitions := make([]kmsg.OffsetCommitRequestTopicPartition, count)
	for index := range partitions {
		partitions[index].Default()
		partitions[index].Partition, partitions[index].Offset = int32(index), offset
	}
	commit := kmsg.NewPtrOffsetCommitRequest()
	commit.Group = group
	commit.Generation = -1
	commit.Topics = []kmsg.OffsetCommitRequestTopic{{Topic: topic, Partitions: partitions}}
	response, err := c.request(commit, 7)
	if err != nil {
		return err
	}
	if code := response.(*kmsg.OffsetCommitResponse).Topics[0].Partitions[0].ErrorCode; code != 0 {
		return fmt.Errorf("error code %d", code)
	}
	return nil
}

// commits prints the number of offsets that several groups commit per second, each one after the other.
func commits(bootstrap, topic string, groups int, duration time.Duration) {
	var count atomic.Int64
	var all sync.WaitGroup
	end := time.Now().Add(duration)
	for number := range groups {
		all.Go(func() {
			group := fmt.Sprintf("commits-%d", number)
			c, _ := connectCoordinator(bootstrap, group)
			for offset := int64(0); time.Now().Before(end); offset++ {
				check(commit(c, topic, group, 1, offset))
				count.Add(1)
			}
		})
	}
	all.Wait()
	fmt.Println(float64(count.Load()) / duration.Seconds())
}

// commitGap commits offsets one after the other. It prints the id of the first coordinator, and at the end the longest time
// between two acknowledged commits in ms. It continues after the duration until a commit succeeds.
func commitGap(bootstrap, topic, group string, duration time.Duration) {
	c, node := connectCoordinator(bootstrap, group)
	check(commit(c, topic, group, 1, 0))
	fmt.Println(node)
	last, longest := time.Now(), time.Duration(0)
	for begun := last; last.Sub(begun) < duration; {
		if time.Since(last) > deadline {
			fail("no commit is acknowledged")
		}
		if commit(c, topic, group, 1, 1) == nil {
			longest = max(longest, time.Since(last))
			last = time.Now()
			continue
		}
		c.socket.Close()
		time.Sleep(5 * time.Millisecond)
		c, _ = connectCoordinator(bootstrap, group)
	}
	fmt.Println(longest.Milliseconds())
}
