package main

import (
	"math/rand"
	"slices"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
)

// correctHistory is that of a correct queue. Up to overlap operations run at once, and a third of the appends have no response.
func correctHistory(random *rand.Rand, count, overlap int64) []queueOperation {
	var ops []queueOperation
	var log [][2]int64
	for n := range count {
		effect, length := 10*(n+overlap), int64(len(log))
		op := queueOperation{Call: effect - random.Int63n(10*overlap), Return: effect + random.Int63n(10*overlap)}
		switch kind := random.Intn(10); {
		case kind < 6:
			op.Kind, op.Value, op.Offset = kindAppend, n, length
			if kind < 2 {
				op.Offset, op.Return = noOffset, never
			}
			if kind > 0 {
				log = append(log, [2]int64{length, n})
			}
		case kind < 9 || length == 0:
			op.Kind, op.Offset = kindEnd, length
		default:
			op.Kind, op.Offset = kindRead, max(0, length-1-random.Int63n(8))
			op.Messages = slices.Clone(log[op.Offset:])
		}
		ops = append(ops, op)
	}
	return ops
}

// plainSearch uses the model without the reductions.
func plainSearch(ops []queueOperation) bool {
	history := make([]porcupine.Operation, len(ops))
	for i, op := range ops {
		history[i] = porcupine.Operation{Input: &op, Call: op.Call, Return: op.Return}
	}
	return porcupine.CheckOperations(porcupine.Model{
		Init: func() any { return &queue{} },
		Step: func(state, input, _ any) (bool, any) { return state.(*queue).step(input.(*queueOperation)) },
		Equal: func(first, second any) bool {
			a, b := first.(*queue), second.(*queue)
			for a != nil && b != nil && a.last == b.last {
				a, b = a.before, b.before
			}
			return a == b
		},
	}, history)
}

func TestTheReductionsChangeNoVerdict(t *testing.T) {
	random, illegal := rand.New(rand.NewSource(1)), 0
	const histories = 5000
	for range histories {
		ops := correctHistory(random, 10, 2)
		switch i := random.Intn(len(ops)); random.Intn(4) {
		case 0:
			ops = slices.Delete(ops, i, i+1)
		case 1:
			ops[i].Value += 100
		case 2:
			ops[i].Call = random.Int63n(140)
			if ops[i].Return != never {
				ops[i].Return = ops[i].Call + 5
			}
		case 3:
			ops[i].Offset++
		}
		want := plainSearch(ops)
		if got, _ := checkQueue(ops, time.Minute, maxHeapBytes); (got == porcupine.Ok) != want {
			t.Fatalf("%s, but the plain search returns %t: %+v", got, want, ops)
		}
		if !want {
			illegal++
		}
	}
	if illegal < histories/5 || illegal > histories*4/5 {
		t.Fatalf("%d of %d histories are illegal", illegal, histories)
	}
}

func TestALongHistoryIsDecidedUnlessALimitIsReached(t *testing.T) {
	ops := correctHistory(rand.New(rand.NewSource(2)), 10_000, 8)
	expect := func(want porcupine.CheckResult, timeout time.Duration, maxHeap uint64) {
		t.Helper()
		if got, _ := checkQueue(ops, timeout, maxHeap); got != want {
			t.Fatalf("%s instead of %s", got, want)
		}
	}
	expect(porcupine.Ok, 5*time.Minute, maxHeapBytes)
	expect(porcupine.Unknown, time.Nanosecond, maxHeapBytes)
	expect(porcupine.Unknown, 5*time.Minute, 1)
	// The search has to exhaust the whole history before a violation at its end.
	ops = append(ops, queueOperation{Kind: kindEnd, Offset: 4000, Call: 200_000, Return: 200_001})
	expect(porcupine.Illegal, 5*time.Minute, maxHeapBytes)
}
