package faults

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/kringdb/kring/internal/backoff"
	"github.com/kringdb/kring/proto/kverr"
)

// listWorkload grows lists by compare-and-set: a client reads a list, appends a unique element, and writes over the
// version it read. It retries a write of unknown outcome under the same idempotency key until it knows the outcome.
type listWorkload struct {
	*workloadEnv
	hotLists         []*hotList
	appendOnlyCheck  *checkRecorder
	finalStateCheck  *checkRecorder
	idempotencyCheck *checkRecorder
}

// hotList holds the successive lists of one hot key.
type hotList struct {
	mu            sync.Mutex
	listsCreated  int
	current       *list
	finishedLists []*list
}

// list is one list and the contents seen so far. The hotList's mutex guards it.
type list struct {
	name             string
	longestContents  string // longest contents that were read or acknowledged
	outcomeByElement map[string]Outcome
	startedAppends   int
}

const (
	// maxWriteRetries bounds the retries of one append. If all fail, the outcome stays unknown.
	maxWriteRetries = 50
	writeRetryDelay = 100 * time.Millisecond
	// maxListElements bounds the length of a list, because each append writes the whole value.
	maxListElements = 200
)

func newListWorkload(s *workloadEnv) *listWorkload {
	w := &listWorkload{
		workloadEnv: s, appendOnlyCheck: newCheckRecorder("lists only grow", "reads and appends"),
		finalStateCheck:  newCheckRecorder("acknowledged elements are in their list once, refused ones are not", "elements"),
		idempotencyCheck: newCheckRecorder("a repeat gets the first answer", "appends repeated"),
	}
	w.idempotencyCheck.verdict.MayBeEmpty = true // a run may have no unknown outcome
	for range s.config.HotKeys {
		w.hotLists = append(w.hotLists, &hotList{})
	}
	return w
}

func (w *listWorkload) clients() []client {
	var all []client
	for k := range w.hotLists {
		for range w.config.Lists {
			all = append(all, &listClient{workload: w, hotKeyIndex: k, id: len(all)})
		}
	}
	return all
}

type listClient struct {
	workload        *listWorkload
	hotKeyIndex, id int
	appendCount     int
}

// beginAppend returns the list to work on and its longest known contents.
func (w *listWorkload) beginAppend(hot int) (l *list, floor string) {
	h := w.hotLists[hot]
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.current != nil && h.current.startedAppends >= maxListElements {
		h.finishedLists, h.current = append(h.finishedLists, h.current), nil
	}
	if h.current == nil {
		h.listsCreated++
		h.current = &list{name: fmt.Sprintf("%slist/%d", w.workloadEnv.hotHashTag(hot), h.listsCreated), outcomeByElement: make(map[string]Outcome)}
	}
	h.current.startedAppends++
	return h.current, h.current.longestContents
}

func (c *listClient) step(ctx context.Context) {
	l, floor := c.workload.beginAppend(c.hotKeyIndex)
	call := c.workload.clock.Now()
	a, err := c.workload.store.Get(ctx, l.name)
	c.workload.opCounter.record(kindGet, err, call)
	if err != nil && kverr.CodeOf(err) != kverr.NotFound {
		return
	}
	c.workload.observeContents(c.hotKeyIndex, l, floor, string(a.Value))
	c.appendCount++
	element := fmt.Sprintf("%d.%d", c.id, c.appendCount)
	next := string(a.Value) + element + ";"
	outcome := c.append(ctx, l.name, element, next, a.Version)
	h := c.workload.hotLists[c.hotKeyIndex]
	h.mu.Lock()
	l.outcomeByElement[element] = outcome
	h.mu.Unlock()
	if outcome == OK {
		c.workload.observeContents(c.hotKeyIndex, l, floor, next)
	}
}

// append writes the list. It retries under the same idempotency key until it knows the outcome.
func (c *listClient) append(ctx context.Context, name, element, next string, version uint64) Outcome {
	w := c.workload
	o := PutOptions{IfVersion: &version, IdempotencyKey: name + "/" + element}
	call := w.clock.Now()
	a, err := w.store.Put(ctx, name, []byte(next), o)
	outcome := outcomeOf(err)
	for repeat := 1; outcome == Unknown && repeat <= maxWriteRetries && backoff.Sleep(ctx, writeRetryDelay); repeat++ {
		a, err = w.store.Put(ctx, name, []byte(next), o)
		switch code := kverr.CodeOf(err); {
		case err == nil:
			outcome = OK
		case code == kverr.PreconditionFailed:
			// The expected version has passed, so the write can never be applied. If an earlier attempt had been
			// applied, the retry would have returned its answer.
			outcome = Failed
		case code == kverr.IdempotencyMismatch:
			w.idempotencyCheck.addViolation("key %q, element %s: the same request was taken for another: %v", name, element, err)
			repeat = maxWriteRetries
		}
		if outcome != Unknown {
			w.idempotencyCheck.addChecked(1)
		}
	}
	w.opCounter.record(kindAppend, err, call)
	if outcome == OK {
		w.writeGaps.Acknowledged(c.hotKeyIndex, call)
		w.primaryChecker.recordPrimaryAnswer(w.workloadEnv.hotHashTag(c.hotKeyIndex), a.Served)
	}
	return outcome
}

// observeContents records contents that an operation read or wrote. The contents known before the operation began are
// floor.
func (w *listWorkload) observeContents(hot int, l *list, floor, contents string) {
	h := w.hotLists[hot]
	h.mu.Lock()
	defer h.mu.Unlock()
	w.appendOnlyCheck.addChecked(1)
	if !strings.HasPrefix(contents, floor) {
		w.appendOnlyCheck.addViolation("key %q: %s is no continuation of %s, which was known before", l.name, quoteTail(contents), quoteTail(floor))
	}
	if !strings.HasPrefix(contents, l.longestContents) && !strings.HasPrefix(l.longestContents, contents) {
		w.appendOnlyCheck.addViolation("key %q: neither of %s and %s continues the other", l.name, quoteTail(contents), quoteTail(l.longestContents))
	}
	if len(contents) > len(l.longestContents) {
		l.longestContents = contents
	}
}

// quoteTail returns the end of a list.
func quoteTail(contents string) string {
	const most = 80
	if len(contents) <= most {
		return fmt.Sprintf("%q", contents)
	}
	return fmt.Sprintf("…%q (%d bytes)", contents[len(contents)-most:], len(contents))
}

func (w *listWorkload) audit(ctx context.Context) {
	reading := newWorkerPool(auditWorkers)
	for k, h := range w.hotLists {
		all := h.finishedLists
		if h.current != nil {
			all = append(all, h.current)
		}
		for _, l := range all {
			reading.submit(func() { w.auditOne(ctx, k, l) })
		}
	}
	reading.wait()
}

func (w *listWorkload) auditOne(ctx context.Context, hot int, l *list) {
	a, err := readBack(ctx, w.store, l.name)
	if err != nil && kverr.CodeOf(err) != kverr.NotFound {
		w.finalStateCheck.addViolation("key %q: unreadable: %v", l.name, err)
		return
	}
	w.observeContents(hot, l, l.longestContents, string(a.Value))
	times := make(map[string]int)
	for element := range strings.SplitSeq(strings.TrimSuffix(string(a.Value), ";"), ";") {
		times[element]++
	}
	w.finalStateCheck.addChecked(uint64(len(l.outcomeByElement)))
	for element, outcome := range l.outcomeByElement {
		switch n := times[element]; {
		case n > 1:
			w.finalStateCheck.addViolation("key %q: element %s is there %d times", l.name, element, n)
		case outcome == OK && n == 0:
			w.finalStateCheck.addViolation("key %q: element %s was acknowledged and is missing", l.name, element)
		case outcome == Failed && n > 0:
			w.finalStateCheck.addViolation("key %q: element %s was refused and is there", l.name, element)
		}
	}
}

func (w *listWorkload) verdicts() []Verdict {
	return []Verdict{w.appendOnlyCheck.result(), w.finalStateCheck.result(), w.idempotencyCheck.result()}
}
