package main

import (
	"context"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
)

func transact(bootstrap, from, to, id string, count int) {
	session, err := kgo.NewGroupTransactSession(kgo.SeedBrokers(strings.Split(bootstrap, ",")...), kgo.TransactionalID(id),
		kgo.ConsumerGroup(from), kgo.ConsumeTopics(from), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	check(err)
	defer session.Close()
	ctx := context.Background()
	for count > 0 {
		for _, record := range session.PollRecords(ctx, 1).Records() {
			check(session.Begin())
			check(session.ProduceSync(ctx, &kgo.Record{Topic: to, Value: record.Value}).FirstErr())
			fmt.Println(string(record.Value))
			var outcome string
			_, err = fmt.Scanln(&outcome)
			check(err)
			// The session adds the offsets when it commits.
			_, err = session.End(ctx, outcome == "commit")
			check(err)
			count--
		}
	}
}
