//go:build !baseline

package main

import (
	"bufio"
	"encoding/json"
	"os"
)

func main() {
	questions, responses := bufio.NewScanner(os.Stdin), json.NewEncoder(os.Stdout)
	check(responses.Encode(map[string]any{
		"protocol": 2, "keeps_state": true, "skips": true, "controller": false,
		"timers": []string{"election", "heartbeat"}, "reordering": has("reorder"),
	}))

	var brokers [6]broker
	for questions.Scan() {
		var question struct {
			ID    uint64 `json:"id"`
			Input input  `json:"input"`
			Skip  bool   `json:"skip"`
		}
		check(json.Unmarshal(questions.Bytes(), &question))

		b := &brokers[question.ID]
		out := b.take(question.ID, question.Input)
		if !question.Skip {
			b.show(&out)
			out.Digest = digest(b.node, b.waiting)
			check(responses.Encode(out))
		}
	}
}
