// Has Porcupine judge an exported history.jsonl. The exit code is 1 if it is not linearizable, and 2 without a verdict.
package main

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"
)

const timeLimit = 5 * time.Minute

// A missing value decodes as the empty string, which no client writes.
type input struct{ F, Key, Expected, Value string }

var registers = porcupine.Model{
	Partition: func(history []porcupine.Operation) [][]porcupine.Operation {
		byKey := map[string][]porcupine.Operation{}
		for _, operation := range history {
			key := operation.Input.(input).Key
			byKey[key] = append(byKey[key], operation)
		}
		return slices.Collect(maps.Values(byKey))
	},
	Init: func() any { return "" },
	// An operation of unknown outcome never returns, so the checker may place it after all others.
	Step: func(state, in, output any) (bool, any) {
		call := in.(input)
		switch {
		case call.F == "read":
			return state == call.Value, state
		case call.F == "cas" && state != call.Expected:
			return output != "ok", state
		default:
			return output != "refused", call.Value
		}
	},
}

func read(path string) ([]porcupine.Operation, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	var history []porcupine.Operation
	for lines := json.NewDecoder(file); lines.More(); {
		var call input
		operation := porcupine.Operation{Input: &call}
		if err := lines.Decode(&operation); err != nil {
			return nil, err
		}
		operation.Input = call
		history = append(history, operation)
	}
	return history, nil
}

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "usage: porcupine history.jsonl")
		os.Exit(2)
	}
	history, err := read(os.Args[1])
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(2)
	}
	verdict := porcupine.CheckOperationsTimeout(registers, history, timeLimit)
	fmt.Println(verdict, len(history), "operations")
	os.Exit(map[porcupine.CheckResult]int{porcupine.Illegal: 1, porcupine.Unknown: 2}[verdict])
}
