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
	name string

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
		w.hotCounters = append(w.hotCounters, &counter{name: s.hotHashTag(k) + "counter", returnedValues: make(map[int64]struct{})})
	}
	return w
}

func (w *counterWorkload) clients() []client {
	var all []client
	for k := range w.hotCounters {
		for range w.config.Counters {
			all = append(all, &counterClient{workload: w, hotKeyIndex: k})
		}
	}
	return all
}

type counterClient struct {
	workload    *counterWorkload
	hotKeyIndex int
}

func (c *counterClient) step(ctx context.Context) {
	w, n := c.workload, c.workload.hotCounters[c.hotKeyIndex]
	if w.config.Increments > 0 && w.ackedIncrements.Load() >= w.config.Increments {
		return
	}
	n.mu.Lock()
	floor := n.maxReturnedValue
	n.mu.Unlock()
	call := w.clock.Now()
	a, err := w.store.Increment(ctx, n.name, 1)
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
	w.writeGaps.Acknowledged(c.hotKeyIndex, call)
	w.primaryChecker.recordPrimaryAnswer(w.workloadEnv.hotHashTag(c.hotKeyIndex), a.Served)
	w.ackedIncrements.Add(1)
	n.mu.Lock()
	defer n.mu.Unlock()
	n.ackedIncrements++
	w.monotonicCheck.addChecked(1)
	if _, twice := n.returnedValues[a.Number]; twice {
		w.monotonicCheck.addViolation("key %q: %d was answered to two increments", n.name, a.Number)
	}
	if a.Number <= floor {
		w.monotonicCheck.addViolation("key %q: %d was answered after %d", n.name, a.Number, floor)
	}
	n.returnedValues[a.Number] = struct{}{}
	n.maxReturnedValue = max(n.maxReturnedValue, a.Number)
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
