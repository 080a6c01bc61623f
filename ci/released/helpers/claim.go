// Uses the Go helper as 96365427 released it. Only the first claim of a key wins.
package main

import (
	"fmt"
	"math/rand"
	"ordeal"
	"os"
)

var _ func(string, ...string) error = ordeal.Run

var rule = ordeal.Workload[bool]{
	Functions: []string{"claim", "get"},
	Reads:     []string{"get"},
	Init:      false,
	Generate:  func(_ *rand.Rand, n int) ordeal.Call { return ordeal.Call{F: "claim", Key: "k", Value: n} },
	Final:     func(keys []string) []ordeal.Call { return []ordeal.Call{{F: "get", Key: keys[0]}} },
	Step: func(taken bool, op ordeal.Op) (bool, error) {
		if op.F == "get" {
			return taken, nil
		}
		return true, op.Expect(!taken, "the key was %s", "taken")
	},
	Invariants: func(history []ordeal.Op, violation func(string, ...ordeal.Op)) {
		for _, op := range history {
			if op.Type == "ok" && ordeal.As[any](op.Result) == "garbage" && *history[0].Completed < op.Invoked {
				violation(fmt.Sprint("garbage was read ", op.ID, op.Process, op.Value, op.Error, op.Node, op.Final), op)
			}
		}
	},
}

func perform(op ordeal.Op) (any, error) {
	switch op.F {
	case "get":
		return op.Key + op.Run + op.Request, nil
	case "set":
		return 7, nil
	case "cas":
		return nil, ordeal.Fail("mismatch")
	}
	return nil, os.ErrDeadlineExceeded
}

func main() {
	if len(os.Args) > 1 {
		ordeal.ServeClient(perform)
	} else {
		rule.Serve()
	}
}
