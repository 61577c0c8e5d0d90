package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	churnMembers  = 3
	churnInterval = 20 * time.Millisecond
)

// churnGroup is a group whose members are replaced one by one.
type churnGroup struct {
	bootstrap, topic, name string

	mutex sync.Mutex
	// The oldest member is first.
	members []*churnMember
	// The values that were delivered to any member.
	delivered map[int64]bool
}

type churnMember struct {
	client *kgo.Client
	owned  map[int32]bool
}

// churn produces numbered values and consumes them in several groups. It runs the commands of standard input, and prints
// "done" after each:
//
//	replace  closes the oldest member of each group, and starts a new one
//	settle   waits until each member has partitions, each partition has one owner, and all values so far are delivered
//
// Errors that the application sees are printed as "error: …".
func churn(bootstrap, topic string, partitions, count int) {
	var sent atomic.Int64
	go produceNumbers(bootstrap, topic, partitions, &sent)
	groups := make([]*churnGroup, count)
	for at := range groups {
		groups[at] = &churnGroup{bootstrap: bootstrap, topic: topic, name: fmt.Sprint("churn-", at), delivered: map[int64]bool{}}
		for range churnMembers {
			groups[at].start()
		}
	}
	for commands := bufio.NewScanner(os.Stdin); commands.Scan(); {
		var all sync.WaitGroup
		for _, group := range groups {
			switch commands.Text() {
			case "replace":
				all.Go(group.replace)
			case "settle":
				all.Go(func() { group.settle(partitions, sent.Load()) })
			default:
				fail("unknown command " + commands.Text())
			}
		}
		all.Wait()
		fmt.Println("done")
	}
}

func produceNumbers(bootstrap, topic string, partitions int, sent *atomic.Int64) {
	c := client(bootstrap)
	for range time.Tick(churnInterval) {
		number := sent.Add(1) - 1
		record := &kgo.Record{Topic: topic, Partition: int32(number % int64(partitions)), Value: strconv.AppendInt(nil, number, 10)}
		c.Produce(context.Background(), record, func(_ *kgo.Record, err error) { report("produce", err) })
	}
}

func report(action string, err error) {
	if err != nil {
		fmt.Printf("error: %s: %v\n", action, err)
	}
}

func (g *churnGroup) start() {
	m := &churnMember{owned: map[int32]bool{}}
	own := func(owns bool) func(context.Context, *kgo.Client, map[string][]int32) {
		return func(_ context.Context, _ *kgo.Client, topics map[string][]int32) {
			g.mutex.Lock()
			defer g.mutex.Unlock()
			for _, partition := range topics[g.topic] {
				if m.owned[partition] = owns; !owns {
					delete(m.owned, partition)
				}
			}
		}
	}
	// The timeouts exceed the deadline, so that a group that waits for a closed member does not settle.
	m.client = client(g.bootstrap, kgo.ConsumerGroup(g.name), kgo.ConsumeTopics(g.topic),
		kgo.SessionTimeout(2*deadline), kgo.RebalanceTimeout(2*deadline),
		kgo.OnPartitionsAssigned(own(true)), kgo.OnPartitionsRevoked(own(false)), kgo.OnPartitionsLost(own(false)))
	g.mutex.Lock()
	defer g.mutex.Unlock()
	g.members = append(g.members, m)
	go g.poll(m.client)
}

func (g *churnGroup) poll(c *kgo.Client) {
	for {
		fetches := c.PollFetches(context.Background())
		if fetches.IsClientClosed() {
			return
		}
		fetches.EachError(func(_ string, _ int32, err error) {
			if !errors.Is(err, context.Canceled) {
				report("poll in "+g.name, err)
			}
		})
		g.mutex.Lock()
		fetches.EachRecord(func(r *kgo.Record) {
			number, err := strconv.ParseInt(string(r.Value), 10, 64)
			check(err)
			g.delivered[number] = true
		})
		g.mutex.Unlock()
	}
}

func (g *churnGroup) replace() {
	g.mutex.Lock()
	oldest := g.members[0].client
	g.members = g.members[1:]
	g.mutex.Unlock()
	ctx, cancel := context.WithTimeout(context.Background(), deadline)
	defer cancel()
	report("leave "+g.name, oldest.LeaveGroupContext(ctx))
	if ctx.Err() != nil {
		fail(g.name + ": a member cannot leave")
	}
	oldest.Close()
	g.start()
}

func (g *churnGroup) settle(partitions int, sent int64) {
	for begun := time.Now(); ; time.Sleep(churnInterval) {
		obstacle := g.obstacle(partitions, sent)
		if obstacle == "" {
			return
		}
		if time.Since(begun) > deadline {
			fail(fmt.Sprintf("%s has not settled within %s: %s", g.name, deadline, obstacle))
		}
	}
}

// obstacle returns why the group has not settled, or nothing.
func (g *churnGroup) obstacle(partitions int, sent int64) string {
	g.mutex.Lock()
	defer g.mutex.Unlock()
	owners := make([]int, partitions)
	for at, member := range g.members {
		if len(member.owned) == 0 {
			return fmt.Sprintf("member %d has no partitions", at)
		}
		for partition := range member.owned {
			owners[partition]++
		}
	}
	if slices.Min(owners) != 1 || slices.Max(owners) != 1 {
		return fmt.Sprint("the numbers of owners are ", owners)
	}
	for number := range sent {
		if !g.delivered[number] {
			return fmt.Sprintf("value %d is not delivered", number)
		}
	}
	return ""
}
