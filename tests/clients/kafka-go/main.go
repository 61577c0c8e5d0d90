// The driver of kafka-go. ../README.md has its commands.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/segmentio/kafka-go"
)

type record struct {
	Offset    int64        `json:"offset"`
	Key       *string      `json:"key"`
	Value     *string      `json:"value"`
	Headers   [][2]*string `json:"headers"`
	Timestamp int64        `json:"timestamp"`
}

var background = context.Background()

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func toBytes(text *string) []byte {
	if text == nil {
		return nil
	}
	return []byte(*text)
}

func toText(bytes []byte) *string {
	if bytes == nil {
		return nil
	}
	return new(string(bytes))
}

func produce(brokers []string, topic string, partition int, codec string) {
	writer := &kafka.Writer{
		Addr:         kafka.TCP(brokers...),
		Topic:        topic,
		Balancer:     kafka.BalancerFunc(func(kafka.Message, ...int) int { return partition }),
		RequiredAcks: kafka.RequireAll,
		BatchTimeout: 5 * time.Millisecond,
		Async:        true,
		// The writer learns of a new leader only by its periodic metadata requests.
		MaxAttempts: 100,
		Completion: func(messages []kafka.Message, err error) {
			check(err)
			for _, message := range messages {
				fmt.Printf("{\"offset\": %d}\n", message.Offset)
			}
		},
	}
	check(writer.Compression.UnmarshalText([]byte(codec)))
	for input := json.NewDecoder(os.Stdin); input.More(); {
		var r record
		check(input.Decode(&r))
		message := kafka.Message{Key: toBytes(r.Key), Value: toBytes(r.Value), Time: time.UnixMilli(r.Timestamp)}
		for _, h := range r.Headers {
			message.Headers = append(message.Headers, kafka.Header{Key: *h[0], Value: toBytes(h[1])})
		}
		check(writer.WriteMessages(background, message))
	}
	check(writer.Close())
}

func consume(brokers []string, topic string, partition int, offset int64, count int) {
	reader := kafka.NewReader(kafka.ReaderConfig{Brokers: brokers, Topic: topic, Partition: partition})
	check(reader.SetOffset(offset))
	for range count {
		m := must(reader.ReadMessage(background))
		r := record{m.Offset, toText(m.Key), toText(m.Value), [][2]*string{}, m.Time.UnixMilli()}
		// The reader does not distinguish an empty value from null.
		for _, h := range m.Headers {
			r.Headers = append(r.Headers, [2]*string{&h.Key, new(string(h.Value))})
		}
		check(json.NewEncoder(os.Stdout).Encode(r))
	}
}

func subscribe(brokers []string, topic, group string) {
	reader := kafka.NewReader(kafka.ReaderConfig{Brokers: brokers, Topic: topic, GroupID: group, MaxWait: time.Second})
	ctx, cancel := context.WithCancel(background)
	go func() {
		defer cancel()
		must(io.ReadAll(os.Stdin))
	}()
	for {
		message, err := reader.FetchMessage(ctx)
		if err != nil && ctx.Err() != nil {
			break
		}
		if err == nil {
			fmt.Println(string(message.Value))
			err = reader.CommitMessages(background, message)
		}
		// The reader reports a lost connection to its coordinator, and then joins the group again.
		if _, isLost := errors.AsType[*net.OpError](err); isLost {
			log.Print(err)
		} else {
			check(err)
		}
	}
	check(reader.Close())
}

func main() {
	command, brokers, args := os.Args[1], strings.Split(os.Args[2], ","), os.Args[3:]
	number := func(at int) int { return must(strconv.Atoi(args[at])) }
	client := &kafka.Client{Addr: kafka.TCP(brokers...)}
	switch command {
	case "produce":
		produce(brokers, args[0], number(1), args[2])
	case "consume":
		consume(brokers, args[0], number(1), int64(number(2)), number(3))
	case "subscribe":
		subscribe(brokers, args[0], args[1])
	case "create":
		topics := []kafka.TopicConfig{{Topic: args[0], NumPartitions: number(1), ReplicationFactor: 3}}
		check(must(client.CreateTopics(background, &kafka.CreateTopicsRequest{Topics: topics})).Errors[args[0]])
	case "list":
		for _, topic := range must(client.Metadata(background, &kafka.MetadataRequest{})).Topics {
			fmt.Println(topic.Name)
		}
	case "delete":
		check(must(client.DeleteTopics(background, &kafka.DeleteTopicsRequest{Topics: args[:1]})).Errors[args[0]])
	default:
		log.Fatal("unknown command ", command)
	}
}
