// The driver of sarama. ../README.md has its commands.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/IBM/sarama"
)

type record struct {
	Offset    int64        `json:"offset"`
	Key       *string      `json:"key"`
	Value     *string      `json:"value"`
	Headers   [][2]*string `json:"headers"`
	Timestamp int64        `json:"timestamp"`
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func encode(text *string) sarama.ByteEncoder {
	if text == nil {
		return nil
	}
	return []byte(*text)
}

func decode(bytes []byte) *string {
	if bytes == nil {
		return nil
	}
	return new(string(bytes))
}

func newConfig() *sarama.Config {
	config := sarama.NewConfig()
	config.Version = sarama.MaxVersion
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	return config
}

func newProducerConfig() *sarama.Config {
	config := newConfig()
	config.Producer.Idempotent = true
	config.Net.MaxOpenRequests = 1
	config.Producer.RequiredAcks = sarama.WaitForAll
	config.Producer.Partitioner = sarama.NewManualPartitioner
	config.Producer.Return.Successes = true
	// The default retries end after 300 ms, which may be before a new leader is elected.
	config.Producer.Retry.Max = 300
	return config
}

func produce(brokers []string, topic string, partition int32, codec string) {
	config := newProducerConfig()
	check(config.Producer.Compression.UnmarshalText([]byte(codec)))
	producer := must(sarama.NewAsyncProducer(brokers, config))
	var unacknowledged sync.WaitGroup
	go func() {
		defer producer.AsyncClose()
		// Closing fails a batch that waits for its retry.
		defer unacknowledged.Wait()
		for input := json.NewDecoder(os.Stdin); input.More(); {
			var r record
			check(input.Decode(&r))
			message := &sarama.ProducerMessage{Topic: topic, Partition: partition, Key: encode(r.Key),
				Value: encode(r.Value), Timestamp: time.UnixMilli(r.Timestamp)}
			for _, h := range r.Headers {
				message.Headers = append(message.Headers, sarama.RecordHeader{Key: encode(h[0]), Value: encode(h[1])})
			}
			unacknowledged.Add(1)
			producer.Input() <- message
		}
	}()
	go func() {
		for err := range producer.Errors() {
			log.Fatal(err)
		}
	}()
	for message := range producer.Successes() {
		fmt.Printf("{\"offset\": %d}\n", message.Offset)
		unacknowledged.Done()
	}
}

func consume(brokers []string, topic string, partition int32, offset int64, count int) {
	consumer := must(sarama.NewConsumer(brokers, newConfig()))
	messages := must(consumer.ConsumePartition(topic, partition, offset)).Messages()
	for range count {
		m := <-messages
		r := record{m.Offset, decode(m.Key), decode(m.Value), [][2]*string{}, m.Timestamp.UnixMilli()}
		for _, h := range m.Headers {
			r.Headers = append(r.Headers, [2]*string{decode(h.Key), decode(h.Value)})
		}
		check(json.NewEncoder(os.Stdout).Encode(r))
	}
}

type member struct{}

func (member) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (member) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (member) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for message := range claim.Messages() {
		session.MarkMessage(message, "")
		fmt.Println(string(message.Value))
	}
	return nil
}

func subscribe(brokers []string, topic, id string) {
	group := must(sarama.NewConsumerGroup(brokers, id, newConfig()))
	ctx, cancel := context.WithCancel(context.Background())
	go func() {
		defer cancel()
		must(io.ReadAll(os.Stdin))
	}()
	// Each call lasts until the next rebalance.
	for ctx.Err() == nil {
		check(group.Consume(ctx, []string{topic}, member{}))
	}
	check(group.Close())
}

type copier struct {
	member
	producer sarama.SyncProducer
	to       string
	count    int
}

func (c copier) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	group := sarama.NewConsumerGroupMetadataFromSession(session, claim.Topic(), nil)
	for range c.count {
		message := <-claim.Messages()
		check(c.producer.BeginTxn())
		_, _, err := c.producer.SendMessage(&sarama.ProducerMessage{Topic: c.to, Value: sarama.ByteEncoder(message.Value)})
		check(err)
		check(c.producer.AddMessageToTxnWithGroupMetadata(message, group, nil))
		fmt.Println(string(message.Value))
		var outcome string
		must(fmt.Scanln(&outcome))
		if outcome == "commit" {
			check(c.producer.CommitTxn())
		} else {
			check(c.producer.AbortTxn())
		}
	}
	return nil
}

func transact(brokers []string, from, to, id string, count int) {
	config := newProducerConfig()
	config.Producer.Transaction.ID = id
	config.Consumer.IsolationLevel = sarama.ReadCommitted
	config.Consumer.Offsets.AutoCommit.Enable = false
	producer := must(sarama.NewSyncProducer(brokers, config))
	group := must(sarama.NewConsumerGroup(brokers, from, config))
	check(group.Consume(context.Background(), []string{from}, copier{producer: producer, to: to, count: count}))
	check(group.Close())
}

func main() {
	command, brokers, args := os.Args[1], strings.Split(os.Args[2], ","), os.Args[3:]
	number := func(at int) int { return must(strconv.Atoi(args[at])) }
	admin := func() sarama.ClusterAdmin { return must(sarama.NewClusterAdmin(brokers, newConfig())) }
	switch command {
	case "produce":
		produce(brokers, args[0], int32(number(1)), args[2])
	case "consume":
		consume(brokers, args[0], int32(number(1)), int64(number(2)), number(3))
	case "subscribe":
		subscribe(brokers, args[0], args[1])
	case "transact":
		transact(brokers, args[0], args[1], args[2], number(3))
	case "create":
		detail := sarama.TopicDetail{NumPartitions: int32(number(1)), ReplicationFactor: 3}
		check(admin().CreateTopic(args[0], &detail, false))
	case "list":
		for name := range must(admin().ListTopics()) {
			fmt.Println(name)
		}
	case "delete":
		check(admin().DeleteTopic(args[0]))
	default:
		log.Fatal("unknown command ", command)
	}
}
