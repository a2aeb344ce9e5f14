// This program puts etcd's Raft library behind the pipe of `conform search`, with fixed members and
// a disk that writes at once. The argument `batch1` puts one entry into each append, and `reorder`
// lets messages overtake each other.
package main

import (
	"io"
	"log"
	"os"
	"slices"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
)

// Index 1 is the snapshot that holds the members, so offset 0 is index 2.
const firstIndex = 2

type input struct {
	Kind    string      `json:"kind"`
	Name    string      `json:"name"`
	Brokers []uint64    `json:"brokers"`
	Peer    uint64      `json:"peer"`
	Record  byte        `json:"record"`
	Body    *pb.Message `json:"body"`
}

type letter struct {
	To   uint64      `json:"to"`
	Body *pb.Message `json:"body"`
}

type ack struct {
	Record int    `json:"record"`
	Offset uint64 `json:"offset"`
}

type response struct {
	Send   []letter `json:"send,omitzero"`
	Ack    []ack    `json:"ack,omitzero"`
	Log    []int    `json:"log"`
	Epochs []uint64 `json:"epochs"`
	HW     uint64   `json:"hw"`
	Leads  uint64   `json:"leads,omitzero"`
	Digest uint64   `json:"digest"`
}

type broker struct {
	node *raft.RawNode
	disk *raft.MemoryStorage
	// The records whose producer waits here.
	waiting map[byte]bool
}

var silent = &raft.DefaultLogger{Logger: log.New(io.Discard, "", 0)}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func has(argument string) bool { return slices.Contains(os.Args[1:], argument) }

// take gives the broker an input, and returns its messages and acknowledgements.
func (b *broker) take(id uint64, in input) (out response) {
	switch {
	case in.Kind == "start":
		b.format(in.Brokers)
		b.boot(id)
	case in.Kind == "restart":
		b.boot(id)
	case in.Kind == "message":
		_ = b.node.Step(in.Body)
	case in.Kind == "disconnected":
		b.node.ReportUnreachable(in.Peer)
	case in.Kind == "produce":
		b.waiting[in.Record] = b.node.Propose([]byte{in.Record}) == nil
	case in.Name == "election":
		check(b.node.Campaign())
	case in.Name == "heartbeat" && b.leads():
		b.node.Tick()
	}

	for b.node.HasReady() {
		rd := b.node.Ready()
		check(b.disk.Append(rd.Entries))
		if !raft.IsEmptyHardState(rd.HardState) {
			check(b.disk.SetHardState(rd.HardState))
		}
		for _, message := range rd.Messages {
			out.Send = append(out.Send, letter{message.GetTo(), message})
		}
		for _, entry := range rd.CommittedEntries {
			if record := recordOf(entry); b.waiting[record] {
				delete(b.waiting, record)
				out.Ack = append(out.Ack, ack{int(record), entry.GetIndex() - firstIndex})
			}
		}
		b.node.Advance(rd)
	}
	return out
}

// show adds what the broker shows of itself.
func (b *broker) show(out *response) {
	entries, _ := b.disk.Entries(firstIndex, must(b.disk.LastIndex())+1, 1<<20)
	out.Log, out.Epochs = make([]int, len(entries)), make([]uint64, len(entries))
	for offset, entry := range entries {
		out.Log[offset], out.Epochs[offset] = int(recordOf(entry)), entry.GetTerm()
	}

	status := b.node.BasicStatus()
	out.HW = status.GetCommit() + 1 - firstIndex
	if b.leads() {
		out.Leads = status.GetTerm()
	}
}

func (b *broker) format(members []uint64) {
	one := new(uint64(1))
	first := &pb.SnapshotMetadata{Index: one, Term: one, ConfState: &pb.ConfState{Voters: members}}
	b.disk = raft.NewMemoryStorage()
	check(b.disk.ApplySnapshot(&pb.Snapshot{Metadata: first}))
	check(b.disk.SetHardState(&pb.HardState{Term: one, Commit: one}))
}

func (b *broker) boot(id uint64) {
	config := raft.Config{
		ID: id, Storage: b.disk, Logger: silent,
		HeartbeatTick: 1, ElectionTick: 1 << 20, MaxSizePerMsg: 1 << 20, MaxInflightMsgs: 256,
	}
	if has("batch1") {
		config.MaxSizePerMsg = 1
	}
	b.node, b.waiting = must(raft.NewRawNode(&config)), map[byte]bool{}
}

func (b *broker) leads() bool { return b.node.BasicStatus().RaftState == raft.StateLeader }

func recordOf(entry *pb.Entry) byte {
	if len(entry.Data) == 0 {
		return 0
	}
	return entry.Data[0]
}
