//go:build baseline

package main

import (
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
)

// This is the benchmark's yardstick, which a maintainer could write in place of an adapter: random
// walks in one process, on ordered links. Its first argument is a seed. It panics at a finding, and
// never gets to the adapter's main.
func init() {
	random := rand.New(rand.NewPCG(must(strconv.ParseUint(os.Args[1], 10, 64)), 0))
	for walks := 0; ; walks++ {
		c := cluster{ids: []uint64{1, 2, 3, 4, 5}[:3+2*(walks%2)], acked: map[uint64]byte{}}
		for _, id := range c.ids {
			c.brokers[id] = newBroker(id, c.ids).(*broker)
			c.tell(id, input{Kind: "start"})
		}
		for range 1000 {
			c.step(random)
		}
	}
}

type input = Input[message]

type cluster struct {
	ids     []uint64
	brokers [6]*broker
	shown   [6]View
	links   [6][6][]message
	isSlow  [6][6]bool
	acked   map[uint64]byte
	newest  uint64
	records byte
}

func (c *cluster) step(random *rand.Rand) {
	a, b := c.ids[random.IntN(len(c.ids))], c.ids[random.IntN(len(c.ids))]
	leads := c.shown[a].Leads != nil

	switch dice := random.IntN(100 * len(c.ids)); {
	case dice < 6 && !leads, dice >= 6 && dice < 12 && leads:
		for range 3 {
			if c.tell(a, input{Kind: "timer"}); len(step.Send) > 0 {
				break
			}
		}
	case dice >= 12 && dice < 40 && leads && c.records < 250:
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
	step = effects{}
	c.brokers[id].Take(in)
	view := c.brokers[id].Show()
	if c.shown[id] = view; view.Leads != nil {
		c.newest = max(c.newest, *view.Leads)
	}
	for _, sent := range step.Send {
		c.links[id][sent.To] = append(c.links[id][sent.To], sent.Body.(message))
	}
	for _, acked := range step.Ack {
		c.acked[acked["offset"].(uint64)] = acked["record"].(byte)
	}

	for _, other := range c.shown[1 : len(c.ids)+1] {
		if both := min(view.HW, other.HW); !slices.Equal(view.Log[:both], other.Log[:both]) {
			panic("two logs diverge")
		}
		if other.Leads == nil || *other.Leads != c.newest {
			continue
		}
		for offset, record := range c.acked {
			if int(offset) >= len(other.Log) || other.Log[offset] != int(record) {
				panic("a record is lost")
			}
		}
	}
}
