// The driver of franz-go. Besides the commands of ../README.md it has:
//
//	quorate-go-client files    BOOTSTRAP TOPIC PARTITION FOLDER BYTES   produces the files of a directory in chunks
//	quorate-go-client workload BOOTSTRAP TOPIC PARTITIONS SECONDS       produces numbered values and prints their outcomes
//	quorate-go-client dump     BOOTSTRAP TOPIC PARTITIONS ENDS          prints all records up to the end offsets
//	quorate-go-client member   BOOTSTRAP TOPIC GROUP NAME               consumes in a group until SIGTERM, and prints its events
//	quorate-go-client seek     BOOTSTRAP TOPIC PARTITIONS RECORDS       consumes with seeks, pauses and small limits
//	quorate-go-client churn    BOOTSTRAP TOPIC PARTITIONS GROUPS        consumes in groups whose members are replaced on request
//
// For measurements:
//
//	quorate-go-client rebalance  BOOTSTRAP TOPIC PROTOCOL MEMBERS  prints the times that a group needs to rebalance
//	quorate-go-client commits    BOOTSTRAP TOPIC GROUPS SECONDS    prints the offset commits per second
//	quorate-go-client commit-gap BOOTSTRAP TOPIC GROUP SECONDS     prints the coordinator, and the longest time without a commit
//	quorate-go-client latency    BOOTSTRAP TOPIC RATE SECONDS      prints the 99th percentile of the times to produce a record
//	quorate-go-client drain      BOOTSTRAP TOPIC PARTITION RECORDS consumes without printing
//	quorate-go-client soak       BOOTSTRAP TOPIC COMPACTED SECONDS checks transactions, groups, a queue and compaction at once
//
// To prepare measurements:
//
//	quorate-go-client fill-offsets BOOTSTRAP TOPIC GROUPS PARTITIONS  commits offsets
//	quorate-go-client fill-members BOOTSTRAP TOPIC GROUPS MEMBERS     adds members to groups
//	quorate-go-client fill-keys    BOOTSTRAP TOPIC RECORDS BYTES      produces two records for each key
//	quorate-go-client set-config   BOOTSTRAP TOPIC NAME VALUE         sets a topic config
//
// With transactions, in VERSION 1 or 2 of their protocol:
//
//	quorate-go-client copy              BOOTSTRAP TOPIC ID VERSION [patient]  copies a topic, and prints its transactions
//	quorate-go-client read-committed    BOOTSTRAP TOPIC                       prints the committed records until it is killed
//	quorate-go-client transaction-rate  BOOTSTRAP TOPIC VERSION PARTITIONS PRODUCERS SECONDS  prints the commits per second
//	quorate-go-client transaction-gap   BOOTSTRAP TOPIC PARTITIONS SECONDS    as commit-gap
//	quorate-go-client read-time         BOOTSTRAP TOPIC ISOLATION RECORDS     prints the seconds that consuming takes
//	quorate-go-client fill-transactions BOOTSTRAP TOPIC TRANSACTIONS RECORDS  commits nine of ten transactions
//	quorate-go-client fill-ids          BOOTSTRAP PREFIX IDS CONNECTIONS      initializes transactional ids
//
// With share groups:
//
//	quorate-go-client set-group-config BOOTSTRAP GROUP NAME VALUE  sets a group config
//	quorate-go-client share-lag        BOOTSTRAP GROUP             prints the lag of each partition
//	quorate-go-client share-start      BOOTSTRAP TOPIC             prints the time until the first record of a new group
//	quorate-go-client share-rate       BOOTSTRAP TOPIC SECONDS     prints the accepted records per second
//	quorate-go-client share-gap        BOOTSTRAP TOPIC             prints the longest time without a delivery
//
// With GROUP_PROTOCOLS=consumer, members use the consumer protocol (KIP-848). CLIENT_CONFIG names a file with the
// settings for TLS and SASL.
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const deadline = 90 * time.Second

func main() {
	args := os.Args
	if len(args) > 2 && slices.Contains([]string{"create", "list", "delete"}, args[1]) {
		administer(args[1], args[2], args[3:])
		return
	}
	if len(args) == 2 && args[1] == "logins" {
		logins()
		return
	}
	if len(args) < 4 {
		fail("usage: see main.go")
	}
	bootstrap, topic := args[2], args[3]
	if args[1] == "member" {
		member(bootstrap, topic, args[4], args[5])
		return
	}
	number := func(at int) int {
		n, err := strconv.Atoi(args[at])
		check(err)
		return n
	}
	switch args[1] {
	case "produce":
		produce(bootstrap, topic, int32(number(4)), args[5])
	case "consume":
		consume(bootstrap, topic, int32(number(4)), int64(number(5)), number(6))
	case "subscribe":
		subscribe(bootstrap, topic, args[4], args[5])
	case "share":
		share(bootstrap, topic, args[4], args[5])
	case "share-lag":
		shareLag(bootstrap, args[3])
	case "share-start":
		shareStart(bootstrap, topic)
	case "share-rate":
		shareRate(bootstrap, topic, time.Duration(number(4))*time.Second)
	case "share-gap":
		shareGap(bootstrap, topic)
	case "read-committed":
		readCommitted(bootstrap, topic)
	case "transact":
		transact(bootstrap, topic, args[4], args[5], number(6))
	case "files":
		files(bootstrap, topic, int32(number(4)), args[5], number(6))
	case "workload":
		workload(bootstrap, topic, number(4), time.Duration(number(5))*time.Second)
	case "seek":
		seek(bootstrap, topic, number(4), number(5))
	case "churn":
		churn(bootstrap, topic, number(4), number(5))
	case "rebalance":
		rebalance(bootstrap, topic, args[4], number(5))
	case "commits":
		commits(bootstrap, topic, number(4), time.Duration(number(5))*time.Second)
	case "commit-gap":
		commitGap(bootstrap, topic, args[4], time.Duration(number(5))*time.Second)
	case "latency":
		latency(bootstrap, topic, number(4), time.Duration(number(5))*time.Second)
	case "drain":
		drain(bootstrap, topic, int32(number(4)), number(5))
	case "fill-offsets":
		fillOffsets(bootstrap, topic, number(4), number(5))
	case "fill-members":
		fillMembers(bootstrap, topic, number(4), number(5))
	case "fill-keys":
		fillKeys(bootstrap, topic, number(4), number(5))
	case "copy":
		copyJob(bootstrap, topic, args[4], number(5), slices.Contains(args[6:], "patient"))
	case "transaction-rate":
		transactionRate(bootstrap, topic, number(4), number(5), number(6), time.Duration(number(7))*time.Second)
	case "transaction-gap":
		transactionGap(bootstrap, topic, number(4), time.Duration(number(5))*time.Second)
	case "read-time":
		readTime(bootstrap, topic, args[4], number(5))
	case "fill-transactions":
		fillTransactions(bootstrap, topic, number(4), number(5))
	case "fill-ids":
		fillTransactionalIDs(bootstrap, topic, number(4), number(5))
	case "set-config":
		setConfig(bootstrap, kmsg.ConfigResourceTypeTopic, topic, args[4], args[5])
	case "set-group-config":
		setConfig(bootstrap, kmsg.ConfigResourceTypeGroupConfig, args[3], args[4], args[5])
	case "soak":
		soak(bootstrap, topic, args[4], time.Duration(number(5))*time.Second)
	case "dump":
		dump(bootstrap, topic, number(4), args[5])
	default:
		fail("unknown command " + args[1])
	}
}

func fail(reason string) {
	fmt.Fprintln(os.Stderr, reason)
	os.Exit(1)
}

func check(err error) {
	if err != nil {
		fail(err.Error())
	}
}

func client(bootstrap string, options ...kgo.Opt) *kgo.Client {
	options = append(options, kgo.SeedBrokers(strings.Split(bootstrap, ",")...), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if os.Getenv("GROUP_PROTOCOLS") == "consumer" {
		options = append(options, kgo.ServerSideBalancer())
	}
	if file := os.Getenv("CLIENT_CONFIG"); file != "" {
		options = append(options, security(file)...)
	}
	c, err := kgo.NewClient(options...)
	check(err)
	return c
}

var codecs = map[string]kgo.CompressionCodec{
	"none":   kgo.NoCompression(),
	"gzip":   kgo.GzipCompression(),
	"snappy": kgo.SnappyCompression(),
	"lz4":    kgo.Lz4Compression(),
	"zstd":   kgo.ZstdCompression(),
}

type line struct {
	Offset    *int64      `json:"offset,omitempty"`
	Key       *string     `json:"key"`
	Value     *string     `json:"value"`
	Headers   [][]*string `json:"headers"`
	Timestamp int64       `json:"timestamp"`
}

func bytes(text *string) []byte {
	if text == nil {
		return nil
	}
	return []byte(*text)
}

func text(bytes []byte) *string {
	if bytes == nil {
		return nil
	}
	s := string(bytes)
	return &s
}

func produce(bootstrap, topic string, partition int32, codec string) {
	c := client(bootstrap, kgo.ProducerBatchCompression(codecs[codec]), kgo.ProducerLinger(20*time.Millisecond))
	defer c.Close()
	ctx, cancel := context.WithTimeout(context.Background(), deadline)
	defer cancel()
	lines := bufio.NewScanner(os.Stdin)
	lines.Buffer(nil, 16<<20)
	for lines.Scan() {
		var l line
		check(json.Unmarshal(lines.Bytes(), &l))
		record := &kgo.Record{Topic: topic, Partition: partition, Key: bytes(l.Key), Value: bytes(l.Value),
			Timestamp: time.UnixMilli(l.Timestamp)}
		for _, h := range l.Headers {
			record.Headers = append(record.Headers, kgo.RecordHeader{Key: *h[0], Value: bytes(h[1])})
		}
		c.Produce(ctx, record, func(r *kgo.Record, err error) {
			check(err)
			fmt.Printf("{\"offset\": %d}\n", r.Offset)
		})
	}
	check(lines.Err())
	check(c.Flush(ctx))
}

// each calls take with count records of a partition.
func each(bootstrap, topic string, partition int32, from kgo.Offset, count int, take func(*kgo.Record)) {
	start := map[string]map[int32]kgo.Offset{topic: {partition: from}}
	c := client(bootstrap, kgo.ConsumePartitions(start))
	defer c.Close()
	ctx, cancel := context.WithTimeout(context.Background(), deadline)
	defer cancel()
	for seen := 0; seen < count; {
		fetches := c.PollFetches(ctx)
		if ctx.Err() != nil {
			fail(fmt.Sprintf("only %d of %d records received within %s", seen, count, deadline))
		}
		fetches.EachError(func(_ string, _ int32, err error) { fmt.Fprintln(os.Stderr, "consumer:", err) })
		fetches.EachRecord(func(r *kgo.Record) {
			if seen++; seen <= count {
				take(r)
			}
		})
	}
}

func consume(bootstrap, topic string, partition int32, offset int64, count int) {
	each(bootstrap, topic, partition, kgo.NewOffset().At(offset), count, func(r *kgo.Record) {
		l := line{Offset: &r.Offset, Key: text(r.Key), Value: text(r.Value), Headers: [][]*string{},
			Timestamp: r.Timestamp.UnixMilli()}
		for _, h := range r.Headers {
			name := h.Key
			l.Headers = append(l.Headers, []*string{&name, text(h.Value)})
		}
		encoded, err := json.Marshal(l)
		check(err)
		fmt.Printf("%s\n", encoded)
	})
}

func subscribe(bootstrap, topic, group, protocol string) {
	options := []kgo.Opt{kgo.ConsumerGroup(group), kgo.ConsumeTopics(topic)}
	if protocol == "consumer" {
		options = append(options, kgo.ServerSideBalancer())
	}
	c := client(bootstrap, options...)
	defer c.Close()
	ctx, cancel := context.WithCancel(context.Background())
	go func() {
		defer cancel()
		_, err := io.ReadAll(os.Stdin)
		check(err)
	}()
	for ctx.Err() == nil {
		c.PollFetches(ctx).EachRecord(func(r *kgo.Record) { fmt.Println(string(r.Value)) })
	}
	check(c.CommitUncommittedOffsets(context.Background()))
}
