// Starts the image with the Kafka module of Testcontainers, and consumes a record in a group.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"github.com/testcontainers/testcontainers-go"
	"github.com/testcontainers/testcontainers-go/modules/kafka"
	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	container, err := kafka.Run(ctx, "quorate:tools")
	if err == nil {
		err = check(ctx, container)
	}
	if err != nil {
		log.Fatal(err)
	}
	if err := testcontainers.TerminateContainer(container, testcontainers.StopTimeout(0)); err != nil {
		log.Fatal(err)
	}
}

func check(ctx context.Context, container *kafka.KafkaContainer) error {
	ready := time.Now()
	state, err := container.State(ctx)
	if err != nil {
		return err
	}
	started, err := time.Parse(time.RFC3339Nano, state.StartedAt)
	if err != nil {
		return err
	}
	brokers, err := container.Brokers(ctx)
	if err != nil {
		return err
	}
	if err := exchangeRecord(ctx, brokers); err != nil {
		return err
	}
	fmt.Printf("Go: ready after %d ms, first record of a group %d ms later\n",
		ready.Sub(started).Milliseconds(), time.Since(ready).Milliseconds())
	return nil
}

func exchangeRecord(ctx context.Context, brokers []string) error {
	client, err := kgo.NewClient(kgo.SeedBrokers(brokers...), kgo.AllowAutoTopicCreation(), kgo.ConsumerGroup("readers"))
	if err != nil {
		return err
	}
	defer client.Close()
	if err := client.ProduceSync(ctx, &kgo.Record{Topic: "orders", Value: []byte("one")}).FirstErr(); err != nil {
		return err
	}
	client.AddConsumeTopics("orders")
	fetches := client.PollFetches(ctx)
	if records := fetches.Records(); len(records) != 1 || string(records[0].Value) != "one" {
		return errors.Join(fmt.Errorf("expected the record 'one', got %d others", len(records)), fetches.Err())
	}
	return client.CommitUncommittedOffsets(ctx)
}
