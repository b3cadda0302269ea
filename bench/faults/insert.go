package faults

import (
	"context"
	"fmt"
	"sync"

	"github.com/kringdb/kring/bench"
	"github.com/kringdb/kring/internal/acked"
	"github.com/kringdb/kring/proto/kverr"
)

// insertWorkload writes new keys, each once and only if absent. After healing, an acknowledged key must be present
// with its bytes and version. A refused key must be absent.
type insertWorkload struct {
	*workloadEnv
	allClients      []*insertClient
	noConflictCheck *checkRecorder
	finalStateCheck *checkRecorder
}

// insertClient owns the keys PREFIXinsert/NUMBER/0, 1, …
type insertClient struct {
	workload *insertWorkload
	id       int

	mu           sync.Mutex
	writeResults []acked.Write
}

const insertValueBytes = 128

func newInsertWorkload(s *workloadEnv) *insertWorkload {
	w := &insertWorkload{
		workloadEnv: s, noConflictCheck: newCheckRecorder("an insert meets no other", "inserts"),
		finalStateCheck: newCheckRecorder("acknowledged inserts are there after healing, refused ones are not", "keys"),
	}
	for n := range s.config.Inserts {
		w.allClients = append(w.allClients, &insertClient{workload: w, id: n})
	}
	return w
}

func (w *insertWorkload) clients() []client {
	all := make([]client, len(w.allClients))
	for i, c := range w.allClients {
		all[i] = c
	}
	return all
}

func (c *insertClient) key(i int) string {
	return fmt.Sprintf("%sinsert/%d/%d", c.workload.config.Prefix, c.id, i)
}

func (c *insertClient) value(i int) []byte {
	return bench.AppendValue(nil, []byte(c.key(i)), uint64(i), c.workload.config.valueBytes(uint64(i), insertValueBytes, insertSizes))
}

func (c *insertClient) step(ctx context.Context) {
	i := len(c.writeResults) // only this client appends
	absent := uint64(0)
	call := c.workload.clock.Now()
	a, err := c.workload.store.Put(ctx, c.key(i), c.value(i), PutOptions{IfVersion: &absent})
	c.workload.opCounter.record(kindInsert, err, call)
	c.workload.noConflictCheck.addChecked(1)
	result := acked.Write{Outcome: acked.Acknowledged, Version: a.Version, WrittenOnce: true}
	switch outcomeOf(err) {
	case Failed:
		result = acked.Write{Outcome: acked.Refused}
	case Unknown:
		result = acked.Write{Outcome: acked.Unknown}
	case OK:
	}
	if kverr.CodeOf(err) == kverr.PreconditionFailed {
		// Only this client writes the key, and it sent one request. So the key holds this client's own write, which the
		// cluster applied and then retried.
		c.workload.noConflictCheck.addViolation("key %q: the only insert of it was refused, the key is at version %d", c.key(i), kverr.As(err).Version)
		result.Outcome = acked.Unknown
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.writeResults = append(c.writeResults, result)
}

func (w *insertWorkload) audit(ctx context.Context) {
	reading := newWorkerPool(auditWorkers)
	for _, c := range w.allClients {
		for i, result := range c.writeResults {
			reading.submit(func() { w.auditOne(ctx, c.key(i), c.value(i), result) })
		}
	}
	reading.wait()
}

func (w *insertWorkload) auditOne(ctx context.Context, key string, want []byte, was acked.Write) {
	w.finalStateCheck.addChecked(1)
	a, err := readBack(ctx, w.store, key)
	found := acked.ReadResult{Absent: kverr.CodeOf(err) == kverr.NotFound, Version: a.Version}
	if err != nil && !found.Absent { // whatever the outcome was: the cluster has healed
		w.finalStateCheck.addViolation("key %q: unreadable: %v", key, err)
		return
	}
	if string(a.Value) != string(want) {
		found.ValueErr = fmt.Errorf("%d bytes that are not those written", len(a.Value))
	}
	if _, why := acked.Classify(was, found); why != "" {
		w.finalStateCheck.addViolation("key %q: %s", key, why)
	}
}

func (w *insertWorkload) verdicts() []Verdict {
	return []Verdict{w.noConflictCheck.result(), w.finalStateCheck.result()}
}
