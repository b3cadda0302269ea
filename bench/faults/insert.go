package faults

import (
	"context"
	"fmt"
	"sync"

	"github.com/kringdb/kring/bench"
	"github.com/kringdb/kring/internal/acked"
	"github.com/kringdb/kring/proto/kverr"
)

// inserts writes new keys, each once and only if absent. After healing, an acknowledged key must be present with its
// bytes and version. A refused key must be absent.
type inserts struct {
	*shared
	all      []*insertClient
	accepted *findings
	final    *findings
}

// insertClient owns the keys PREFIXinsert/NUMBER/0, 1, …
type insertClient struct {
	w      *inserts
	number int

	mu   sync.Mutex
	done []acked.Write
}

const insertValueBytes = 128

func newInserts(s *shared) *inserts {
	w := &inserts{
		shared: s, accepted: newFindings("an insert meets no other", "inserts"),
		final: newFindings("acknowledged inserts are there after healing, refused ones are not", "keys"),
	}
	for n := range s.config.Inserts {
		w.all = append(w.all, &insertClient{w: w, number: n})
	}
	return w
}

func (w *inserts) clients() []client {
	all := make([]client, len(w.all))
	for i, c := range w.all {
		all[i] = c
	}
	return all
}

func (c *insertClient) key(i int) string {
	return fmt.Sprintf("%sinsert/%d/%d", c.w.config.Prefix, c.number, i)
}

func (c *insertClient) value(i int) []byte {
	return bench.AppendValue(nil, []byte(c.key(i)), uint64(i), c.w.config.valueBytes(uint64(i), insertValueBytes, insertSizes))
}

func (c *insertClient) step(ctx context.Context) {
	i := len(c.done) // only this client appends
	absent := uint64(0)
	call := c.w.clock.Now()
	a, err := c.w.store.Put(ctx, c.key(i), c.value(i), PutOptions{IfVersion: &absent})
	c.w.tally.count(kindInsert, err, call)
	c.w.accepted.checked(1)
	result := acked.Write{Outcome: acked.Acknowledged, Version: a.Version, Only: true}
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
		c.w.accepted.violation("key %q: the only insert of it was refused, the key is at version %d", c.key(i), kverr.As(err).Version)
		result.Outcome = acked.Unknown
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.done = append(c.done, result)
}

func (w *inserts) audit(ctx context.Context) {
	reading := newWorkers(auditWorkers)
	for _, c := range w.all {
		for i, result := range c.done {
			reading.do(func() { w.auditOne(ctx, c.key(i), c.value(i), result) })
		}
	}
	reading.wait()
}

func (w *inserts) auditOne(ctx context.Context, key string, want []byte, was acked.Write) {
	w.final.checked(1)
	a, err := readBack(ctx, w.store, key)
	found := acked.Found{Absent: kverr.CodeOf(err) == kverr.NotFound, Version: a.Version}
	if err != nil && !found.Absent { // whatever the outcome was: the cluster has healed
		w.final.violation("key %q: unreadable: %v", key, err)
		return
	}
	if string(a.Value) != string(want) {
		found.Wrong = fmt.Errorf("%d bytes that are not those written", len(a.Value))
	}
	if _, why := acked.Judge(was, found); why != "" {
		w.final.violation("key %q: %s", key, why)
	}
}

func (w *inserts) verdicts() []Verdict { return []Verdict{w.accepted.result(), w.final.result()} }
