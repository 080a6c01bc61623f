package ordeal

import (
	"fmt"
	"io"
	"math/rand"
	"os"
	"strings"
	"testing"
)

// exchange runs a program with these requests on its standard input.
func exchange(program func(), requests string) {
	defer func(in, out *os.File) { os.Stdin, os.Stdout = in, out }(os.Stdin, os.Stdout)
	reader, writer, _ := os.Pipe()
	must(writer.WriteString(requests))
	writer.Close()
	os.Stdin = reader
	program()
}

func ExampleServeClient() {
	perform := func(op Op) (any, error) {
		fmt.Print(" ")
		return object{"set": 7, "watch": []int(nil)}[op.F], map[string]error{"cas": fmt.Errorf("cas: %w", Fail("mismatch")), "get": io.EOF}[op.F]
	}
	exchange(func() { ServeClient(perform) }, `{"id":1,"f":"set"} {"id":2,"f":"watch"} {"id":3,"f":"cas"} {"id":4,"f":"get"}`)
	// Output:
	// {"id":1,"rev":7,"type":"ok"}
	// {"id":2,"type":"ok","value":[]}
	// {"error":"mismatch","id":3,"type":"fail"}
	// {"error":"EOF","id":4,"type":"info"}
}

func ExampleWorkload_Serve() {
	workload := Workload[any]{
		Functions:  []string{"add"},
		Generate:   func(_ *rand.Rand, n int) Call { return Call{F: "add", Value: n} },
		Invariants: func(history []Op, violation func(string, ...Op)) { violation("lost", history...) },
	}
	exchange(workload.Serve, `{"id":1,"f":"generate","seed":"18446744073709551615","from":0,"count":1}
		{"id":2,"f":"generate","from":1,"count":1} {"id":3,"f":"invariants","operations":[{"id":5,"key":null}]}`)
	// Output:
	// {"functions":["add"],"offers":["generate","invariants"],"ordeal":1,"reads":[]}
	// {"id":1,"operations":[{"f":"add","key":null,"value":0}]}
	// {"id":2,"operations":[{"f":"add","key":null,"value":1}]}
	// {"id":3,"violations":[{"message":"lost","operations":[5]}]}
}

func TestExpectComparesAsJSON(t *testing.T) {
	op := Op{Type: "ok", Result: []byte(`{"a":[[],1.0,9007199254740993]}`)}
	if op.Expect(object{"a": []any{[]int(nil), 1, 9007199254740993}}, "") != nil {
		t.Error("an equal value was rejected")
	}
	if op.Expect(object{"a": []any{[]int(nil), 1, 9007199254740992}}, "") == nil {
		t.Error("another integer was accepted")
	}
	if (Op{Type: "info"}).Expect(1, "") != nil {
		t.Error("an indeterminate operation was rejected")
	}
}

func TestRunFailsWithoutAValidVerdict(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	if err := Run("any"); !strings.HasPrefix(fmt.Sprint(err), "the run has no verdict") {
		t.Error(err)
	}
	must(0, os.WriteFile(os.Getenv("PATH")+"/workloads", []byte("#!/bin/sh\nexit 2"), 0o700))
	if err := Run("any"); !strings.HasPrefix(fmt.Sprint(err), "the run is unknown") {
		t.Error(err)
	}
}
