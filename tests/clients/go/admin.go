package main

import (
	"context"
	"fmt"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// administer creates, lists or deletes topics.
func administer(command, bootstrap string, args []string) {
	c := client(bootstrap)
	defer c.Close()
	ctx := context.Background()
	switch command {
	case "create":
		partitions, err := strconv.Atoi(args[1])
		check(err)
		request := kmsg.NewPtrCreateTopicsRequest()
		request.Topics = []kmsg.CreateTopicsRequestTopic{
			{Topic: args[0], NumPartitions: int32(partitions), ReplicationFactor: 3},
		}
		response, err := request.RequestWith(ctx, c)
		check(err)
		check(kerr.ErrorForCode(response.Topics[0].ErrorCode))
	case "list":
		response, err := kmsg.NewPtrMetadataRequest().RequestWith(ctx, c)
		check(err)
		for _, topic := range response.Topics {
			fmt.Println(*topic.Topic)
		}
	case "delete":
		request := kmsg.NewPtrDeleteTopicsRequest()
		request.Topics = []kmsg.DeleteTopicsRequestTopic{{Topic: &args[0]}}
		response, err := request.RequestWith(ctx, c)
		check(err)
		check(kerr.ErrorForCode(response.Topics[0].ErrorCode))
	}
}
