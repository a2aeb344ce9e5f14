// This program puts etcd's Raft behind the pipe of `conform search`. README.md has its arguments.
package main

import (
	"fmt"
	"io"
	"log"
	"slices"
	"strings"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

func main() {
	Ignored = append(Ignored, "logger", "callStats")
	Capped["electionElapsed"] = 3 // A broker that cannot vote counts on past its timeout.
	actions := Object{}
	for name, feature := range map[string]string{
		"compact": "snapshots", "transfer": "transfers",
		"add": "grow", "remove": "shrink", "learner": "learners", "replace": "joint",
	} {
		if On(feature) {
			actions[name] = Object{"max": 3, "peer": name != "compact"}
		}
	}
	wishes := Object{
		"controller": false, "timers": []string{"tick"}, "clock": Has("lease"), "actions": actions,
		"reads": On("reads"), "reordering": On("reorder"), "duplicates": On("duplicates"),
	}
	if On("async") {
		wishes["work"] = []string{"append", "apply"}
	} else if Has("slow") {
		wishes["work"] = []string{"apply"}
	}
	if On("crashes") {
		wishes["power_losses"], wishes["writes"] = true, 3
	}
	Serve(wishes, newBroker)
}

type message struct {
	Name string `json:"type"` // A trace shows this name instead of the number.
	*pb.Message
}

// machine is the state machine. Its history has each record and each change of members.
type machine struct {
	index, term uint64
	history     string
	members     *pb.ConfState
}

func (m machine) snapshot() *pb.Snapshot {
	metadata := &pb.SnapshotMetadata{Index: new(m.index), Term: new(m.term), ConfState: m.members}
	return &pb.Snapshot{Data: []byte(m.history), Metadata: metadata}
}

func restore(snapshot *pb.Snapshot) machine {
	at := snapshot.GetMetadata()
	return machine{at.GetIndex(), at.GetTerm(), string(snapshot.Data), at.GetConfState()}
}

type broker struct {
	machine
	id               uint64
	disk             *raft.MemoryStorage
	synced           *pb.HardState // The hard state that survives a power loss.
	node             *raft.RawNode
	status           raft.BasicStatus // The status at the last Ready.
	held             *raft.Ready      // A Ready that is saved and sent, but not yet applied.
	appends, applies []*pb.Message    // The queues of the asynchronous storage threads.
	producers        []byte           // The records whose producer waits here.
	reads            []raft.ReadState // The reads that wait for the state machine.
}

// Index 1 is a snapshot with the first voters, so the entry at offset 0 has index 2.
func newBroker(id uint64, voters []uint64) Broker[message] {
	if Has("alone") {
		voters = voters[:1]
	} else if On("grow") {
		voters = voters[:min(3, len(voters))]
	}
	disk, one := raft.NewMemoryStorage(), new(uint64(1))
	check(disk.ApplySnapshot(machine{1, 1, "", &pb.ConfState{Voters: voters}}.snapshot()))
	return &broker{id: id, disk: disk, synced: &pb.HardState{Term: one, Commit: one}}
}

func (b *broker) Take(in Input[message]) {
	Seed(b.id, b.status.GetTerm()) // The library draws its election timeouts from crypto/rand.
	switch in.Kind {
	case "start", "power-loss":
		check(b.disk.SetHardState(b.synced))
		b.boot()
	case "restart":
		b.boot()
	case "timer":
		for n := 0; n == 0 || Has("timeouts") && n < 3 && !b.node.HasReady(); n++ {
			b.node.Tick()
		}
		if Has("lease") {
			Set("tick", 1)
		}
	case "message":
		in.Body.Type = pb.MessageType(pb.MessageType_value[in.Body.Name]).Enum()
		_ = b.node.Step(in.Body.Message)
	case "disconnected":
		b.node.ReportUnreachable(in.Peer)
	case "produce":
		if b.node.Propose([]byte{in.Record}) == nil {
			b.producers = append(b.producers, in.Record)
		}
	case "read":
		b.node.ReadIndex([]byte{in.Read})
	case "action":
		b.act(in.Name, in.Peer)
	case "work":
		b.work(in.Name)
	}
	for b.held == nil && b.node.HasReady() {
		b.handle(b.node.Ready())
	}
	for ; len(b.reads) > 0 && b.reads[0].Index <= b.index; b.reads = b.reads[1:] {
		Served(b.reads[0].RequestCtx[0], b.index-1)
	}
}

func (b *broker) boot() {
	config := raft.Config{
		ID: b.id, Storage: b.disk, Logger: &raft.DefaultLogger{Logger: log.New(io.Discard, "", 0)},
		HeartbeatTick: 1, ElectionTick: 2, MaxSizePerMsg: 1 << 20, MaxInflightMsgs: 256,
		PreVote: On("prevote"), CheckQuorum: On("checkquorum"), DisableProposalForwarding: true,
		AsyncStorageWrites: On("async"), StepDownOnRemoval: On("stepdown"),
	}
	if On("batch1") {
		config.MaxSizePerMsg, config.MaxInflightMsgs = 1, 2
	}
	if Has("lease") {
		config.ReadOnlyOption, config.CheckQuorum = raft.ReadOnlyLeaseBased, true
		Set("tick", 1)
	}
	*b = broker{id: b.id, disk: b.disk, synced: b.synced, node: must(raft.NewRawNode(&config))}
	b.machine, b.status = restore(must(b.disk.Snapshot())), b.node.BasicStatus()
}

func (b *broker) act(name string, peer uint64) {
	voters, votes := b.members.Voters, slices.Contains(b.members.Voters, peer)
	change := func(words ...any) {
		changes := must(pb.ConfChangesFromString(fmt.Sprint(words...)))
		_ = b.node.ProposeConfChange(&pb.ConfChangeV2{Changes: changes})
	}
	switch hard, _, _ := b.disk.InitialState(); {
	case name == "compact" && must(b.disk.FirstIndex()) <= b.index && b.index <= hard.GetCommit():
		must(b.disk.CreateSnapshot(b.index, b.members, []byte(b.history)))
		check(b.disk.Compact(b.index))
		b.synced = hard
	case b.status.RaftState != raft.StateLeader:
	case strings.Contains(b.history, fmt.Sprint("r", peer)): // A removed id must not come back.
	case name == "transfer":
		b.node.TransferLeader(peer)
	case name == "add" && !votes:
		change("v", peer)
	case name == "learner" && (!votes || len(voters) > 1):
		change("l", peer)
	case name == "remove" && votes && len(voters) > 1:
		change("r", peer)
	case name == "replace" && !votes:
		change("v", peer, " r", voters[0])
	}
}

func (b *broker) handle(rd raft.Ready) {
	b.status, b.reads = b.node.BasicStatus(), append(b.reads, rd.ReadStates...)
	if On("async") {
		b.route(rd.Messages)
		return
	}
	if Has("parallel") && raft.IsEmptySnap(rd.Snapshot) {
		b.apply(rd.CommittedEntries)
	}
	b.save(rd.Snapshot, rd.Entries, rd.HardState, rd.MustSync)
	b.route(rd.Messages)
	if b.held = &rd; !Has("slow") {
		b.work("apply")
	}
}

func (b *broker) work(name string) {
	var job *pb.Message
	switch {
	case b.held != nil:
		b.apply(b.held.CommittedEntries)
		b.node.Advance(*b.held)
		b.held = nil
	case name == "append":
		job, b.appends = b.appends[0], b.appends[1:]
		hard := &pb.HardState{Term: job.Term, Vote: job.Vote, Commit: job.Commit}
		b.save(job.Snapshot, job.Entries, hard, len(job.Responses) > 0)
	case name == "apply":
		job, b.applies = b.applies[0], b.applies[1:]
		b.apply(job.Entries)
	}
	b.route(job.GetResponses())
}

// save writes entries before the hard state, but a snapshot at once with both.
func (b *broker) save(snapshot *pb.Snapshot, entries []*pb.Entry, hard *pb.HardState, sync bool) {
	hasSnapshot := !raft.IsEmptySnap(snapshot)
	if hasSnapshot {
		Write()
		check(b.disk.ApplySnapshot(snapshot))
		b.machine = restore(snapshot)
	} else if len(entries) > 0 {
		Write()
	}
	check(b.disk.Append(entries))
	if !raft.IsEmptyHardState(hard) {
		if !hasSnapshot && !Has("atomic") {
			Write()
		}
		check(b.disk.SetHardState(hard))
	}
	if sync || hasSnapshot || !On("crashes") {
		b.synced, _, _ = b.disk.InitialState()
	}
}

func (b *broker) route(messages []*pb.Message) {
	for _, m := range messages {
		switch {
		case m.GetTo() == raft.LocalAppendThread:
			b.appends = append(b.appends, m)
		case m.GetTo() == raft.LocalApplyThread:
			b.applies = append(b.applies, m)
		case m.GetTo() == b.id:
			_ = b.node.Step(m)
		case m.GetType() == pb.MsgSnap: // The snapshot on disk may not know a new member.
			m.Snapshot = b.snapshot()
			b.node.ReportSnapshot(m.GetTo(), raft.SnapshotFinish)
			fallthrough
		default:
			Send(m.GetTo(), message{m.GetType().String(), m})
		}
	}
}

func (b *broker) apply(entries []*pb.Entry) {
	for _, entry := range entries {
		if entry.GetIndex() <= b.index {
			continue
		}
		b.index, b.term = entry.GetIndex(), entry.GetTerm()
		b.history += fmt.Sprint(" ", recordOf(entry))
		if change := new(pb.ConfChangeV2); entry.GetType() == pb.EntryConfChangeV2 {
			check(proto.Unmarshal(entry.Data, change))
			b.members = b.node.ApplyConfChange(change)
			b.history += pb.ConfChangesToString(change.Changes)
		} else if slices.Contains(b.producers, recordOf(entry)) {
			Ack(recordOf(entry), b.index-2)
		}
	}
}

func (b *broker) Show() View {
	first := must(b.disk.FirstIndex())
	entries, _ := b.disk.Entries(first, must(b.disk.LastIndex())+1, 1<<20)
	view := View{
		HW: b.status.GetCommit() - 1, Applied: Object{"end": b.index - 1, "state": b.history},
		Voters: b.members.Voters, Outgoing: b.members.VotersOutgoing, Learners: b.members.Learners,
		Facts: Object{"term": b.status.GetTerm(), "role": b.status.RaftState.String()},
	}
	for _, job := range b.appends {
		if view.Pending = []string{"append"}; !raft.IsEmptySnap(job.Snapshot) {
			first, entries = restore(job.Snapshot).index+1, nil
		}
		if len(job.Entries) > 0 {
			entries = slices.Concat(entries[:job.Entries[0].GetIndex()-first], job.Entries)
		}
	}
	view.LogStart, view.Epochs = first-2, []uint64{}
	for _, entry := range entries {
		view.Log = append(view.Log, int(recordOf(entry)))
		view.Epochs = append(view.Epochs, entry.GetTerm())
	}
	if b.held != nil || len(b.applies) > 0 {
		view.Pending = append(view.Pending, "apply")
	}
	if b.status.RaftState == raft.StateLeader {
		view.Leads = new(b.status.GetTerm())
	}
	return view
}

func recordOf(entry *pb.Entry) byte {
	if entry.GetType() != pb.EntryNormal || len(entry.Data) == 0 {
		return 0
	}
	return entry.Data[0]
}
