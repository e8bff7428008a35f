// Checks a history of record.py with Porcupine. The model is the balance of one of two accounts that pay each other.
package main

import (
	"encoding/json"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/anishathalye/porcupine"
)

// An operation's Value is the balance that it read, or the signed amount of a payment.
type operation struct {
	Kind       string
	Value      int
	Start, End int64
}

type history struct {
	Opening    int // The first balance of each account.
	Operations []operation
}

func (h history) step(state, input, _ any) (bool, any) {
	balance, op := state.(int), input.(operation)
	isCovered := 0 <= balance+op.Value && balance+op.Value <= 2*h.Opening
	switch op.Kind {
	case "paid":
		return isCovered, balance + op.Value
	case "refused":
		return !isCovered, balance
	default:
		return op.Value == balance, balance
	}
}

// check reports whether all these kinds of operations occur, and together give the expected result.
func (h history) check(expected porcupine.CheckResult, kinds ...string) bool {
	var selected []porcupine.Operation
	counts := map[string]int{}
	for _, kind := range kinds {
		for _, op := range h.Operations {
			if op.Kind == kind {
				selected = append(selected, porcupine.Operation{Input: op, Call: op.Start, Return: op.End})
				counts[kind]++
			}
		}
		fmt.Printf("%s %d, ", kind, counts[kind])
	}
	model := porcupine.Model{Init: func() any { return h.Opening }, Step: h.step}
	result := porcupine.CheckOperationsTimeout(model, selected, 5*time.Minute)
	fmt.Printf("result: %s (expected: %s)\n", result, expected)
	return result == expected && len(counts) == len(kinds)
}

func main() {
	if len(os.Args) != 2 {
		log.Fatal("usage: check-history FILE")
	}
	var h history
	data, err := os.ReadFile(os.Args[1])
	if err == nil {
		err = json.Unmarshal(data, &h)
	}
	if err != nil {
		log.Fatal(err)
	}
	holds := h.check(porcupine.Ok, "paid", "refused", "barrier_read", "http_read")
	// The control: a run in which ordinary reads pass too has shown nothing.
	detects := h.check(porcupine.Illegal, "paid", "refused", "ordinary_read")
	if !holds || !detects {
		os.Exit(1)
	}
}
