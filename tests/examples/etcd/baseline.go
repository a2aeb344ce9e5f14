//go:build baseline

package main

import (
	"math/rand/v2"
	"os"
	"slices"
	"strconv"

	pb "go.etcd.io/raft/v3/raftpb"
)

// main is the benchmark's yardstick, which a maintainer could write in place of an adapter: random
// walks in one process, on ordered links. Its first argument is a seed. It panics at a finding.
func main() {
	random := rand.New(rand.NewPCG(must(strconv.ParseUint(os.Args[1], 10, 64)), 0))
	for walks := 0; ; walks++ {
		c := cluster{ids: []uint64{1, 2, 3, 4, 5}[:3+2*(walks%2)], acked: map[uint64]int{}}
		for _, id := range c.ids {
			c.tell(id, input{Kind: "start", Brokers: c.ids})
		}
		for range 1000 {
			c.step(random)
		}
	}
}

type cluster struct {
	ids     []uint64
	brokers [6]broker
	shown   [6]response
	links   [6][6][]*pb.Message
	isSlow  [6][6]bool
	acked   map[uint64]int
	newest  uint64
	records byte
}

func (c *cluster) step(random *rand.Rand) {
	a, b := c.ids[random.IntN(len(c.ids))], c.ids[random.IntN(len(c.ids))]
	leads := c.shown[a].Leads > 0

	switch dice := random.IntN(100 * len(c.ids)); {
	case dice < 6:
		c.tell(a, input{Kind: "timer", Name: "election"})
	case dice < 12 && leads:
		c.tell(a, input{Kind: "timer", Name: "heartbeat"})
	case dice < 40 && leads && c.records < 250:
		c.records++
		c.tell(a, input{Kind: "produce", Record: c.records})
	case dice == 40:
		c.tell(a, input{Kind: "restart"})
	case dice == 41 && a != b:
		c.links[a][b], c.links[b][a] = nil, nil
		c.tell(a, input{Kind: "disconnected", Peer: b})
		c.tell(b, input{Kind: "disconnected", Peer: a})
	case dice > 41 && dice < 47:
		for link := range 36 {
			c.isSlow[link/6][link%6] = random.IntN(5) < 2
		}
	case len(c.links[a][b]) > 0 && !c.isSlow[a][b]:
		message := c.links[a][b][0]
		c.links[a][b] = c.links[a][b][1:]
		c.tell(b, input{Kind: "message", Body: message})
	}
}

func (c *cluster) tell(id uint64, in input) {
	out := c.brokers[id].take(id, in)
	c.brokers[id].show(&out)
	c.shown[id], c.newest = out, max(c.newest, out.Leads)
	for _, sent := range out.Send {
		c.links[id][sent.To] = append(c.links[id][sent.To], sent.Body)
	}
	for _, acked := range out.Ack {
		c.acked[acked.Offset] = acked.Record
	}

	for _, other := range c.shown[1 : len(c.ids)+1] {
		if both := min(out.HW, other.HW); !slices.Equal(out.Log[:both], other.Log[:both]) {
			panic("two logs diverge")
		}
		for offset, record := range c.acked {
			if other.Leads == c.newest && (int(offset) >= len(other.Log) || other.Log[offset] != record) {
				panic("a record is lost")
			}
		}
	}
}
