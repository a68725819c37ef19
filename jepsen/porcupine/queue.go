// The model of a queue, and the reductions that let porcupine's search finish on long histories.

package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"runtime"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"
)

const (
	// The return time of an append with an unknown outcome. It may take effect at any time, also after all other operations.
	never = math.MaxInt64
	// The offset of an append whose response has none.
	noOffset = -1
	// Porcupine keeps a bit for each operation in each state that it has visited. A queue that needs more memory is unknown.
	maxHeapBytes = 2 << 30
	// The heap is measured once in so many steps.
	stepsPerHeapCheck = 1 << 12
)

// The kinds of operations.
const (
	// It adds Value at Offset.
	kindAppend = "append"
	// It starts at Offset and returns Messages.
	kindRead = "read"
	// It finds no message at Offset, and returns a next offset after it.
	kindSkip = "skip"
	// It returns the queue's length as Offset.
	kindEnd = "end"
	// It returns the queue's first offset.
	kindStart = "start"
)

type queueOperation struct {
	Key    int    `json:"key"`
	Kind   string `json:"kind"`
	Offset int64  `json:"offset"`
	Value  int64  `json:"value"`
	// Offsets and values.
	Messages [][2]int64 `json:"messages"`
	Call     int64      `json:"call"`
	Return   int64      `json:"return"`
}

// A queue is an immutable list, so states share their older messages.
type queue struct {
	length int64
	last   int64
	before *queue
}

// step is the whole model: it returns whether the operation is legal in this state, and the next state.
func (q *queue) step(op *queueOperation) (bool, *queue) {
	switch op.Kind {
	case kindAppend:
		if op.Offset != noOffset && op.Offset != q.length {
			return false, q
		}
		return true, &queue{length: q.length + 1, last: op.Value, before: q}
	case kindRead:
		return q.has(op.Offset, op.Messages), q
	case kindSkip:
		return op.Offset >= q.length, q
	case kindEnd:
		return op.Offset == q.length, q
	default:
		return op.Offset == 0, q
	}
}

// has returns whether these are consecutive messages of the queue from an offset on. A read may end before the queue does.
func (q *queue) has(from int64, messages [][2]int64) bool {
	end := from + int64(len(messages))
	if from < 0 || end > q.length {
		return false
	}
	for q.length > end {
		q = q.before
	}
	for _, message := range slices.Backward(messages) {
		if message != [2]int64{q.length - 1, q.last} {
			return false
		}
		q = q.before
	}
	return true
}

// placeAppends gives an offset to each append without one, or drops it. Otherwise the search would try all their subsets and orders.
//
// An append takes an offset at which a read has returned its value. The others differ only in their times, so the earliest fill the
// lowest offsets that no operation names. The rest is dropped if its outcome is unknown, and otherwise follows the last named offset.
// The model still checks every choice, so a wrong one cannot make an illegal history legal.
func placeAppends(ops []queueOperation) []queueOperation {
	var placed, open []queueOperation
	taken, seen, end := map[int64]bool{}, map[int64]int64{}, int64(0)
	for _, op := range ops {
		switch {
		case op.Kind == kindAppend && op.Offset == noOffset:
			open = append(open, op)
			continue
		case op.Kind == kindAppend:
			taken[op.Offset], end = true, max(end, op.Offset+1)
		case op.Kind == kindEnd:
			end = max(end, op.Offset)
		}
		for _, message := range op.Messages {
			seen[message[0]], end = message[1], max(end, message[0]+1)
		}
		placed = append(placed, op)
	}
	offsetsOf := map[int64][]int64{}
	for _, offset := range slices.Sorted(maps.Keys(seen)) {
		if !taken[offset] {
			taken[offset] = true
			offsetsOf[seen[offset]] = append(offsetsOf[seen[offset]], offset)
		}
	}
	// An acknowledged append needs an offset, so it chooses first.
	slices.SortFunc(open, func(a, b queueOperation) int {
		return cmp.Or(cmp.Compare(a.Return, b.Return), cmp.Compare(a.Call, b.Call))
	})
	free := int64(0)
	for _, op := range open {
		for taken[free] {
			free++
		}
		switch offsets := offsetsOf[op.Value]; {
		case len(offsets) > 0:
			op.Offset, offsetsOf[op.Value] = offsets[0], offsets[1:]
		case free < end || op.Return != never:
			op.Offset, taken[free] = free, true
		default:
			continue
		}
		placed = append(placed, op)
	}
	return placed
}

// dropImpliedEnds keeps two of the reads that returned the same end: the first to return and the last to be called. A queue only
// grows, so it has that end between them, and each other read overlaps that time.
func dropImpliedEnds(ops []queueOperation) []queueOperation {
	first, last := map[int64]int{}, map[int64]int{}
	for i, op := range ops {
		if op.Kind != kindEnd {
			continue
		}
		if j, ok := first[op.Offset]; !ok || op.Return < ops[j].Return {
			first[op.Offset] = i
		}
		if j, ok := last[op.Offset]; !ok || op.Call > ops[j].Call {
			last[op.Offset] = i
		}
	}
	var kept []queueOperation
	for i, op := range ops {
		if op.Kind != kindEnd || first[op.Offset] == i || last[op.Offset] == i {
			kept = append(kept, op)
		}
	}
	return kept
}

// events orders the calls and returns. What a read or a start has seen stays true, so each takes effect just before its return, and
// the search need not try every subset of concurrent reads.
func events(ops []queueOperation) []porcupine.Event {
	type timed struct {
		time int64
		// At the same time, calls come first and returns last.
		rank  int
		event porcupine.Event
	}
	var all []timed
	for i, op := range ops {
		call := timed{op.Call, 0, porcupine.Event{Kind: porcupine.CallEvent, Id: i, Value: &ops[i]}}
		back := timed{op.Return, 2, porcupine.Event{Kind: porcupine.ReturnEvent, Id: i}}
		if op.Kind == kindRead || op.Kind == kindStart {
			call.time, call.rank, back.rank = op.Return, 1, 1
		}
		all = append(all, call, back)
	}
	slices.SortStableFunc(all, func(a, b timed) int {
		return cmp.Or(cmp.Compare(a.time, b.time), cmp.Compare(a.rank, b.rank))
	})
	ordered := make([]porcupine.Event, len(all))
	for i, one := range all {
		ordered[i] = one.event
	}
	return ordered
}

// checkQueue also returns, for an illegal history, the greatest length that the search has reached. The violation is near it.
func checkQueue(ops []queueOperation, timeout time.Duration, maxHeap uint64) (porcupine.CheckResult, int64) {
	var steps, reached int64
	var memory runtime.MemStats
	// The states of the queue before must not count.
	runtime.GC()
	model := porcupine.Model{
		Init: func() any { return &queue{} },
		Step: func(state, input, _ any) (bool, any) {
			if memory.HeapAlloc > maxHeap {
				return false, state
			}
			if steps++; steps%stepsPerHeapCheck == 0 {
				runtime.ReadMemStats(&memory)
			}
			ok, next := state.(*queue).step(input.(*queueOperation))
			reached = max(reached, next.length)
			return ok, next
		},
		// Porcupine compares only states after the same operations, and each append has a fixed offset.
		Equal: func(a, b any) bool { return a.(*queue).length == b.(*queue).length },
	}
	result := porcupine.CheckEventsTimeout(model, events(dropImpliedEnds(placeAppends(ops))), timeout)
	switch {
	case result != porcupine.Illegal:
		return result, 0
	case memory.HeapAlloc > maxHeap:
		return porcupine.Unknown, 0
	default:
		return result, reached
	}
}

type queueVerdict struct {
	verdict
	// By illegal queue; see checkQueue.
	Reached map[int]int64 `json:"reached"`
}

func checkQueues(in io.Reader, out io.Writer) error {
	queues := map[int][]queueOperation{}
	for lines := json.NewDecoder(in); ; {
		var op queueOperation
		if err := lines.Decode(&op); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			return err
		}
		if !slices.Contains([]string{kindAppend, kindRead, kindSkip, kindEnd, kindStart}, op.Kind) {
			return fmt.Errorf("%q is no kind of operation", op.Kind)
		}
		queues[op.Key] = append(queues[op.Key], op)
	}
	all := queueVerdict{verdict{Keys: len(queues), Illegal: []int{}, Unknown: []int{}}, map[int]int64{}}
	for _, key := range slices.Sorted(maps.Keys(queues)) {
		switch result, reached := checkQueue(queues[key], limit, maxHeapBytes); result {
		case porcupine.Illegal:
			all.Illegal, all.Reached[key] = append(all.Illegal, key), reached
		case porcupine.Unknown:
			all.Unknown = append(all.Unknown, key)
		}
	}
	return json.NewEncoder(out).Encode(all)
}
