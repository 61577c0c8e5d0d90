package main

import (
	"context"
	"crypto/rand"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// eachGroup calls fill for numbered groups on a single node. It uses few connections, whose memory would count as well.
func eachGroup(bootstrap, prefix string, groups int, fill func(c *connection, group string)) {
	const connections = 16
	var all sync.WaitGroup
	for first := range connections {
		all.Go(func() {
			c, _ := connectCoordinator(bootstrap, prefix)
			for number := first; number < groups; number += connections {
				group := fmt.Sprintf("%s-%d", prefix, number)
				for !c.serves(group) {
					time.Sleep(5 * time.Millisecond)
				}
				fill(c, group)
			}
		})
	}
	all.Wait()
}

func fillOffsets(bootstrap, topic string, groups, partitions int) {
	eachGroup(bootstrap, "offsets", groups, func(c *connection, group string) {
		check(commit(c, topic, group, partitions, 1))
	})
}

// fillMembers adds members with the consumer protocol, which stay until their sessions expire.
func fillMembers(bootstrap, topic string, groups, members int) {
	eachGroup(bootstrap, "members", groups, func(c *connection, group string) {
		for range members {
			join := kmsg.NewPtrConsumerGroupHeartbeatRequest()
			join.Group, join.MemberID, join.RebalanceTimeoutMillis = group, rand.Text(), 300_000
			join.SubscribedTopicNames = []string{topic}
			join.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
			check(kerr.ErrorForCode(must(c.request(join, 1)).(*kmsg.ConsumerGroupHeartbeatResponse).ErrorCode))
		}
	})
}

// fillKeys produces every key twice in a row to partition 0, so that compaction rewrites every batch.
func fillKeys(bootstrap, topic string, records, valueBytes int) {
	c := client(bootstrap, kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerBatchMaxBytes(256<<10))
	defer c.Close()
	value := make([]byte, valueBytes)
	for number := range records {
		record := &kgo.Record{Topic: topic, Key: fmt.Appendf(nil, "key-%d", number/2), Value: value}
		c.Produce(context.Background(), record, func(_ *kgo.Record, err error) { check(err) })
	}
	check(c.Flush(context.Background()))
}

func setConfig(bootstrap string, kind kmsg.ConfigResourceType, resource, name, value string) {
	c := client(bootstrap)
	defer c.Close()
	request := kmsg.NewPtrIncrementalAlterConfigsRequest()
	request.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kind,
		ResourceName: resource,
		Configs:      []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: name, Value: &value}},
	}}
	response, err := request.RequestWith(context.Background(), c)
	check(err)
	check(kerr.ErrorForCode(response.Resources[0].ErrorCode))
}
