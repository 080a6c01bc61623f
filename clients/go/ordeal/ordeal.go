// Package ordeal implements Ordeal's client and workload protocols, and runs Ordeal from a test.
package ordeal

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/big"
	"math/rand"
	"os"
	"os/exec"
	"reflect"
	"time"
)

type object = map[string]any

// Call is an operation to perform. Its key is a string or nil.
type Call struct {
	F     string `json:"f"`
	Key   any    `json:"key"`
	Value any    `json:"value"`
}

// Op is an operation, with the fields that the protocol gives a client, a model or an invariant.
type Op struct {
	F, Key, Type, Error, Node, Run, Request string
	Value, Result                           json.RawMessage
	ID, Process, Invoked                    int
	Completed                               *int // nil if the operation is indeterminate
	Final                                   bool
}

// Expect returns the reason as an error if the operation is ok and its result is another JSON value.
// An empty list or object equals null, which is how Go encodes a nil slice or map.
func (op Op) Expect(result any, reason string, args ...any) error {
	if op.Type != "ok" || reflect.DeepEqual(canonical(As[any](op.Result)), canonical(As[any](must(json.Marshal(result))))) {
		return nil
	}
	return fmt.Errorf(reason, args...)
}

// As decodes a value or result, and panics if it is not a T. An absent one is T's zero value.
func As[T any](raw json.RawMessage) (value T) {
	decoder := json.NewDecoder(bytes.NewReader(raw))
	decoder.UseNumber()
	if err := decoder.Decode(&value); err != nil && err != io.EOF {
		panic(err)
	}
	return value
}

// Workload is a generator with a model, invariants or both. The state S must survive encoding as JSON,
// so export its fields. Every function is optional, and must depend only on its arguments.
type Workload[S any] struct {
	Functions, Reads []string
	Init             S
	Generate         func(random *rand.Rand, n int) Call
	Final            func(keys []string) []Call
	Step             func(state S, op Op) (S, error) // an error means that the result is impossible
	Invariants       func(history []Op, violation func(message string, ops ...Op))
}

// Serve responds to requests until standard input is closed.
func (w Workload[S]) Serve() {
	offers := []string{}
	for i, defined := range []bool{w.Generate != nil, w.Final != nil, w.Step != nil, w.Invariants != nil} {
		if defined {
			offers = append(offers, []string{"generate", "final", "model", "invariants"}[i])
		}
	}
	fmt.Printf("%s\n", must(json.Marshal(object{"ordeal": 1, "offers": offers, "functions": w.Functions, "reads": list(w.Reads)})))
	var random *rand.Rand
	serve(func(request map[string]json.RawMessage) object {
		switch As[string](request["f"]) {
		case "generate":
			from, calls := As[int](request["from"]), make([]Call, As[int](request["count"]))
			if from == 0 {
				random = rand.New(rand.NewSource(int64(As[uint64]([]byte(As[string](request["seed"]))))))
			}
			for i := range calls {
				calls[i] = w.Generate(random, from+i)
			}
			return object{"operations": calls}
		case "final":
			return object{"operations": list(w.Final(As[[]string](request["keys"])))}
		case "init":
			return object{"state": w.Init}
		case "step":
			state, err := w.Step(As[S](request["state"]), As[Op](request["operation"]))
			if err != nil {
				return object{"states": []any{}, "reason": err.Error()}
			}
			return object{"states": []any{state}}
		case "invariants":
			found := []object{}
			w.Invariants(As[[]Op](request["operations"]), func(message string, ops ...Op) {
				ids := []int{}
				for _, op := range ops {
					ids = append(ids, op.ID)
				}
				found = append(found, object{"message": message, "operations": ids})
			})
			return object{"violations": found}
		}
		return object{"error": "unknown request"}
	})
}

// Fail is the error of an operation that certainly had no effect. A failed compare is Fail("mismatch").
type Fail string

func (f Fail) Error() string { return string(f) }

// ServeClient performs requests until standard input is closed. An error other than Fail is indeterminate.
// A built-in write returns nil or its revision.
func ServeClient(perform func(Op) (any, error)) {
	serve(func(op Op) object {
		var fail Fail
		switch value, err := perform(op); {
		case errors.As(err, &fail):
			return object{"type": "fail", "error": fail}
		case err != nil:
			return object{"type": "info", "error": err.Error()}
		case op.F == "set" || op.F == "cas" || op.F == "delete" || op.F == "append":
			return object{"type": "ok", "rev": value}
		default:
			return object{"type": "ok", "value": list(value)}
		}
	})
}

// Run calls `workloads run`, from PATH. Unless the run is valid, the error has the verdict and the report's path.
func Run(system string, flags ...string) error {
	command := exec.Command("workloads", append([]string{"run", "--system", system}, flags...)...)
	// The report's path goes through the link `latest`, so each run gets its own results directory.
	store := os.Getenv("ORDEAL_STORE")
	if store == "" {
		store = "store"
	}
	command.Env = append(os.Environ(), fmt.Sprintf("ORDEAL_STORE=%s/%d", store, time.Now().UnixNano()))
	output, err := command.CombinedOutput()
	if verdict, ok := map[int]string{1: "invalid", 2: "unknown"}[command.ProcessState.ExitCode()]; ok {
		return fmt.Errorf("the run is %s:\n%s", verdict, output)
	} else if err != nil {
		return fmt.Errorf("the run has no verdict: %w\n%s", err, output)
	}
	return nil
}

func serve[R any](respond func(R) object) {
	requests, responses := json.NewDecoder(os.Stdin), os.Stdout
	os.Stdout = os.Stderr
	for line := (json.RawMessage{}); requests.Decode(&line) == nil; {
		response := respond(As[R](line))
		response["id"] = As[struct{ ID int64 }](line).ID
		must(fmt.Fprintf(responses, "%s\n", must(json.Marshal(response))))
	}
}

// list replaces a nil slice, other than one of bytes, with an empty list.
func list(value any) any {
	if v := reflect.ValueOf(value); v.Kind() == reflect.Slice && v.IsNil() && v.Type().Elem().Kind() != reflect.Uint8 {
		return []any{}
	}
	return value
}

// canonical gives equal numbers one spelling, and replaces empty lists and objects with nil.
func canonical(value any) any {
	switch v := value.(type) {
	case json.Number:
		exact, _ := new(big.Rat).SetString(string(v))
		return json.Number(exact.String())
	case []any:
		for i := range v {
			v[i] = canonical(v[i])
		}
	case object:
		for key := range v {
			v[key] = canonical(v[key])
		}
	default:
		return value
	}
	if reflect.ValueOf(value).Len() == 0 {
		return nil
	}
	return value
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
