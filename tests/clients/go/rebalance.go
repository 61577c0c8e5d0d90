package main

import (
	"crypto/rand"
	"fmt"
	"strconv"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func itoa(n int32) string { return strconv.Itoa(int(n)) }

const (
	memberIDRequired    = 79
	rebalanceInProgress = 27
	// The default heartbeat.interval.ms of consumers.
	heartbeatInterval = 3 * time.Second
)

// measuredGroup knows the partitions that each running member owns.
type measuredGroup struct {
	bootstrap, topic, name string
	partitions             int
	mutex                  sync.Mutex
	owned                  map[int]int
}

func (g *measuredGroup) own(member, partitions int) {
	g.mutex.Lock()
	defer g.mutex.Unlock()
	g.owned[member] = partitions
}

// isBalanced returns whether the members own all partitions, and none owns two more than another.
func (g *measuredGroup) isBalanced(members int) bool {
	g.mutex.Lock()
	defer g.mutex.Unlock()
	sum := 0
	for _, owned := range g.owned {
		if owned < g.partitions/members || owned > (g.partitions+members-1)/members {
			return false
		}
		sum += owned
	}
	return len(g.owned) == members && sum == g.partitions
}

// settled returns the time until the group is balanced.
func (g *measuredGroup) settled(members int) time.Duration {
	begun := time.Now()
	for !g.isBalanced(members) {
		if time.Since(begun) > 5*time.Minute {
			fail("the group has not reached a balanced assignment")
		}
		time.Sleep(5 * time.Millisecond)
	}
	return time.Since(begun)
}

// rebalance prints the time in ms until all members of a new group own their partitions, until a further one does, and until
// the others own the partitions of one that leaves. The topic has as many partitions as the group has members.
func rebalance(bootstrap, topic, protocol string, members int) {
	g := &measuredGroup{bootstrap: bootstrap, topic: topic, name: fmt.Sprintf("%s-%d", protocol, members),
		partitions: members, owned: map[int]int{}}
	member := g.consumerMember
	if protocol == "classic" {
		member = g.classicMember
	}
	var leaving []chan struct{}
	start := func() {
		leave := make(chan struct{})
		number := len(leaving)
		leaving = append(leaving, leave)
		c, _ := connectCoordinator(bootstrap, g.name)
		go member(c, number, leave)
	}
	for range members - 1 {
		start()
	}
	all := g.settled(members - 1)
	start()
	joined := g.settled(members)
	close(leaving[0])
	left := g.settled(members - 1)
	fmt.Println(all.Milliseconds(), joined.Milliseconds(), left.Milliseconds())
}

func (g *measuredGroup) remove(member int) {
	g.mutex.Lock()
	defer g.mutex.Unlock()
	delete(g.owned, member)
}

func must[T any](response T, err error) T {
	check(err)
	return response
}

// classicMember is a member with the eager protocol: it owns nothing during a rebalance.
func (g *measuredGroup) classicMember(c *connection, number int, leave chan struct{}) {
	id := ""
	for {
		g.own(number, 0)
		join := kmsg.NewPtrJoinGroupRequest()
		join.Group, join.MemberID, join.ProtocolType = g.name, id, "consumer"
		join.SessionTimeoutMillis, join.RebalanceTimeoutMillis = 45_000, 300_000
		metadata := kmsg.NewConsumerMemberMetadata()
		metadata.Topics = []string{g.topic}
		protocol := kmsg.NewJoinGroupRequestProtocol()
		protocol.Name, protocol.Metadata = "range", metadata.AppendTo(nil)
		join.Protocols = []kmsg.JoinGroupRequestProtocol{protocol}
		joined := must(c.request(join, 5)).(*kmsg.JoinGroupResponse)
		id = joined.MemberID
		if joined.ErrorCode == memberIDRequired {
			continue
		}
		if joined.ErrorCode != 0 {
			fail(fmt.Sprintf("JoinGroup: error code %d", joined.ErrorCode))
		}
		sync := kmsg.NewPtrSyncGroupRequest()
		sync.Group, sync.MemberID, sync.Generation = g.name, id, joined.Generation
		for at, member := range joined.Members {
			partitions := []int32{}
			for partition := at; partition < g.partitions; partition += len(joined.Members) {
				partitions = append(partitions, int32(partition))
			}
			assignment := kmsg.NewConsumerMemberAssignment()
			assignment.Topics = []kmsg.ConsumerMemberAssignmentTopic{{Topic: g.topic, Partitions: partitions}}
			assigned := kmsg.NewSyncGroupRequestGroupAssignment()
			assigned.MemberID, assigned.MemberAssignment = member.MemberID, assignment.AppendTo(nil)
			sync.GroupAssignment = append(sync.GroupAssignment, assigned)
		}
		synced := must(c.request(sync, 3)).(*kmsg.SyncGroupResponse)
		if synced.ErrorCode != 0 {
			continue
		}
		var assignment kmsg.ConsumerMemberAssignment
		check(assignment.ReadFrom(synced.MemberAssignment))
		g.own(number, len(assignment.Topics[0].Partitions))
		if !g.heartbeats(c, id, joined.Generation, leave) {
			g.remove(number)
			request := kmsg.NewPtrLeaveGroupRequest()
			request.Group, request.MemberID = g.name, id
			must(c.request(request, 2))
			return
		}
	}
}

// heartbeats returns true when the group rebalances, and false when the member leaves.
func (g *measuredGroup) heartbeats(c *connection, id string, generation int32, leave chan struct{}) bool {
	for {
		select {
		case <-leave:
			return false
		case <-time.After(heartbeatInterval):
		}
		request := kmsg.NewPtrHeartbeatRequest()
		request.Group, request.MemberID, request.Generation = g.name, id, generation
		if must(c.request(request, 3)).(*kmsg.HeartbeatResponse).ErrorCode != 0 {
			return true
		}
	}
}

// consumerMember is a member with the consumer protocol (KIP-848).
func (g *measuredGroup) consumerMember(c *connection, number int, leave chan struct{}) {
	g.own(number, 0)
	id, epoch := rand.Text(), int32(0)
	owned := []kmsg.ConsumerGroupHeartbeatRequestTopic{}
	changed := true
	for {
		request := kmsg.NewPtrConsumerGroupHeartbeatRequest()
		request.Group, request.MemberID, request.MemberEpoch = g.name, id, epoch
		if epoch == 0 {
			request.RebalanceTimeoutMillis = 300_000
			request.SubscribedTopicNames = []string{g.topic}
		}
		if changed {
			request.Topics = owned
		}
		response := must(c.request(request, 1)).(*kmsg.ConsumerGroupHeartbeatResponse)
		if response.ErrorCode != 0 {
			fail(fmt.Sprintf("ConsumerGroupHeartbeat: error code %d", response.ErrorCode))
		}
		epoch = response.MemberEpoch
		if changed = response.Assignment != nil; changed {
			owned = owned[:0]
			count := 0
			for _, topic := range response.Assignment.Topics {
				owned = append(owned, kmsg.ConsumerGroupHeartbeatRequestTopic{TopicID: topic.TopicID, Partitions: topic.Partitions})
				count += len(topic.Partitions)
			}
			g.own(number, count)
			// The new assignment is acknowledged at once.
			continue
		}
		select {
		case <-leave:
			g.remove(number)
			leaving := kmsg.NewPtrConsumerGroupHeartbeatRequest()
			leaving.Group, leaving.MemberID, leaving.MemberEpoch = g.name, id, -1
			must(c.request(leaving, 1))
			return
		case <-time.After(time.Duration(response.HeartbeatIntervalMillis) * time.Millisecond):
		}
	}
}
