package main

import (
	"fmt"
	"math/rand"
	"ordeal"
	"sort"
)

// A show has at most 3 seats. `book` returns whether the guest got one, and `guests` lists who did.
var rule = ordeal.Workload[[]string]{
	Functions: []string{"book", "guests"},
	Reads:     []string{"guests"},
	Generate: func(random *rand.Rand, n int) ordeal.Call {
		show := fmt.Sprint("show-", n/8)
		if random.Intn(5) == 0 {
			return ordeal.Call{F: "guests", Key: show}
		}
		return ordeal.Call{F: "book", Key: show, Value: fmt.Sprint("guest-", n)}
	},
	Final: func(shows []string) (calls []ordeal.Call) {
		for _, show := range shows {
			calls = append(calls, ordeal.Call{F: "guests", Key: show})
		}
		return calls
	},
	Step: func(guests []string, op ordeal.Op) ([]string, error) {
		if op.F == "guests" {
			return guests, op.Expect(guests, "the show's guests were %q", guests)
		}
		taken := len(guests)
		if taken < 3 {
			guests = append(guests, ordeal.As[string](op.Value))
			sort.Strings(guests)
		}
		return guests, op.Expect(taken < 3, "%d of the show's 3 seats were taken", taken)
	},
}
