package faults

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/kringdb/kring/proto/kverr"
)

// counterWorkload adds 1 to hot counters.
type counterWorkload struct {
	*workloadEnv
	hotCounters     []*counter
	ackedIncrements atomic.Uint64
	monotonicCheck  *checkRecorder
	sumCheck        *checkRecorder
}

// counter is one counter and the answers so far.
type counter struct {
	name        string
	hotKeyIndex int
	twin        string // a key that each increment raises in the same transaction; empty: none

	mu               sync.Mutex
	returnedValues   map[int64]struct{} // numbers that increments returned
	maxReturnedValue int64
	ackedIncrements  int64
	unknownOutcomes  int64
}

func newCounterWorkload(s *workloadEnv) *counterWorkload {
	w := &counterWorkload{
		workloadEnv: s, monotonicCheck: newCheckRecorder("an increment's number is new and above those before", "increments"),
		sumCheck: newCheckRecorder("a counter is the sum of its increments", "increments"),
	}
	for k := range s.config.HotKeys {
		w.hotCounters = append(w.hotCounters, &counter{
			name: s.hotHashTag(k) + "counter", hotKeyIndex: k, returnedValues: make(map[int64]struct{}),
		})
	}
	if s.optionWriter != nil {
		for k := range s.config.HotKeys { // the twin is in the same partition, or in any
			name := s.hotHashTag(k) + "pair"
			for i, twin := range []string{name + "/twin", fmt.Sprint(s.config.Prefix, "twin/", k)} {
				w.hotCounters = append(w.hotCounters, &counter{
					name: fmt.Sprint(name, i), twin: twin, hotKeyIndex: k, returnedValues: make(map[int64]struct{}),
				})
			}
		}
	}
	return w
}

func (w *counterWorkload) clients() []client {
	var all []client
	for _, n := range w.hotCounters {
		for range w.config.Counters {
			all = append(all, &counterClient{workload: w, counter: n})
		}
	}
	return all
}

type counterClient struct {
	workload *counterWorkload
	counter  *counter
}

func (c *counterClient) step(ctx context.Context) {
	w, n := c.workload, c.counter
	if w.config.Increments > 0 && w.ackedIncrements.Load() >= w.config.Increments {
		return
	}
	n.mu.Lock()
	floor := n.maxReturnedValue
	n.mu.Unlock()
	call := w.clock.Now()
	a, err := w.increment(ctx, n)
	w.opCounter.record(kindIncrement, err, call)
	switch outcomeOf(err) {
	case Failed:
		return
	case Unknown:
		n.mu.Lock()
		defer n.mu.Unlock()
		n.unknownOutcomes++
		return
	case OK:
	}
	w.writeGaps.Acknowledged(n.hotKeyIndex, call)
	w.primaryChecker.recordPrimaryAnswer(w.workloadEnv.hotHashTag(n.hotKeyIndex), a.Served)
	w.ackedIncrements.Add(1)
	n.mu.Lock()
	defer n.mu.Unlock()
	n.ackedIncrements++
	w.monotonicCheck.addChecked(1)
	if _, twice := n.returnedValues[a.Number]; twice {
		w.monotonicCheck.addViolation("key %q: %d was answered to two increments", n.name, a.Number)
	}
	if n.twin != "" && a.OtherNumber != a.Number {
		w.monotonicCheck.addViolation("key %q: %d was answered, and %d for its twin", n.name, a.Number, a.OtherNumber)
	}
	if a.Number <= floor {
		w.monotonicCheck.addViolation("key %q: %d was answered after %d", n.name, a.Number, floor)
	}
	n.returnedValues[a.Number] = struct{}{}
	n.maxReturnedValue = max(n.maxReturnedValue, a.Number)
}

func (w *counterWorkload) increment(ctx context.Context, n *counter) (Answer, error) {
	if n.twin == "" {
		return w.store.Increment(ctx, n.name, 1)
	}
	return w.sendAndRepeat(func(once string) (Answer, error) {
		return w.optionWriter.IncrementBoth(ctx, n.name, n.twin, once)
	})
}

func (w *counterWorkload) audit(ctx context.Context) {
	for _, n := range w.hotCounters {
		w.auditOne(ctx, n)
	}
}

func (w *counterWorkload) auditOne(ctx context.Context, n *counter) {
	w.sumCheck.addChecked(uint64(n.ackedIncrements))
	a, err := readBack(ctx, w.store, n.name)
	text := "0"
	switch {
	case err == nil:
		text = strings.TrimSpace(string(a.Value))
	case kverr.CodeOf(err) != kverr.NotFound:
		w.sumCheck.addViolation("key %q: unreadable: %v", n.name, err)
		return
	}
	have, err := strconv.ParseInt(text, 10, 64)
	switch {
	case err != nil:
		w.sumCheck.addViolation("key %q: holds %.40q", n.name, text)
	case have < n.ackedIncrements:
		w.sumCheck.addViolation("key %q: is %d, %d increments were acknowledged", n.name, have, n.ackedIncrements)
	case have > n.ackedIncrements+n.unknownOutcomes:
		w.sumCheck.addViolation("key %q: is %d, %d increments were acknowledged and %d of unknown outcome", n.name, have, n.ackedIncrements, n.unknownOutcomes)
	case have < n.maxReturnedValue:
		w.sumCheck.addViolation("key %q: is %d, %d was answered", n.name, have, n.maxReturnedValue)
	}
}

func (w *counterWorkload) verdicts() []Verdict {
	sum := w.sumCheck.result()
	var acknowledged, unknown int64
	for _, n := range w.hotCounters {
		n.mu.Lock()
		acknowledged, unknown = acknowledged+n.ackedIncrements, unknown+n.unknownOutcomes
		n.mu.Unlock()
	}
	sum.Note = fmt.Sprintf("%d acknowledged, %d of unknown outcome", acknowledged, unknown)
	return []Verdict{w.monotonicCheck.result(), sum}
}
