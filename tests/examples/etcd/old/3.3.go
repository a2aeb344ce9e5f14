//go:build ignore

package main

import (
	"cmp"
	"reflect"
	"slices"
	"strconv"

	pb "github.com/coreos/etcd/raft/raftpb"
)

func parseChange(text string) pb.ConfChange {
	kinds := map[byte]pb.ConfChangeType{
		'v': pb.ConfChangeAddNode, 'l': pb.ConfChangeAddLearnerNode, 'r': pb.ConfChangeRemoveNode,
	}
	id := must(strconv.ParseUint(text[1:], 10, 64))
	return pb.ConfChange{Type: kinds[text[0]], NodeID: id, Context: []byte(text)}
}

// ApplyConfChange lists the learners among the voters, so this tells them apart.
func (b *broker) applyChange(change pb.ConfChange) (members pb.ConfState) {
	for _, id := range b.node.ApplyConfChange(change).Nodes {
		isAdded := id == change.NodeID && change.Type == pb.ConfChangeAddNode
		if isAdded || slices.Contains(b.members.Nodes, id) {
			members.Nodes = append(members.Nodes, id)
		} else {
			members.Learners = append(members.Learners, id)
		}
	}
	return members
}

// A broadcast ranges over a map, so the digest would see its messages in a random order.
func (b *broker) sortOutbox() {
	field := reflect.ValueOf(b.node).Elem().FieldByName("raft").Elem().FieldByName("msgs")
	outbox := *(*[]pb.Message)(field.Addr().UnsafePointer())
	slices.SortStableFunc(outbox, func(a, b pb.Message) int { return cmp.Compare(a.To, b.To) })
}
