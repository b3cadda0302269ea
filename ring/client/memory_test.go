package client

import (
	"fmt"
	"slices"
	"sync"
	"testing"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
)

// StartMemoryCluster starts a coordinator and a node for the examples. The node keeps values in memory.
// StartMemoryCluster returns the coordinator's address and a function that stops both.
func StartMemoryCluster() (address string, stop func()) {
	t := &exampleTB{}
	n := startNode(t, "n1", (&memory{keys: map[string]*kringv1.Response{}}).answer)
	return startCoordinator(t, tableOf(1, n)).address, t.stop
}

// exampleTB is a testing.TB for use outside of tests.
type exampleTB struct {
	testing.TB
	cleanups []func()
}

func (*exampleTB) Helper()                           {}
func (*exampleTB) Errorf(format string, args ...any) { panic(fmt.Sprintf(format, args...)) }
func (t *exampleTB) Cleanup(f func())                { t.cleanups = append(t.cleanups, f) }

func (t *exampleTB) stop() {
	for _, f := range slices.Backward(t.cleanups) {
		f()
	}
}

// memory is a node's data. keys holds the answer to a read of each key.
type memory struct {
	mu      sync.Mutex
	version uint64
	keys    map[string]*kringv1.Response
	once    map[string]*kringv1.Response // answers by idempotency key
}

func (m *memory) answer(r *kringv1.Request) (*kringv1.Response, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	now := m.keys[string(r.GetKey())]
	if op := r.GetOp(); op == kringv1.Op_OP_GET || op == kringv1.Op_OP_HEAD {
		if now == nil {
			return &kringv1.Response{Code: kverr.NotFound}, nil
		}
		return &kringv1.Response{Version: now.GetVersion(), Value: now.GetValue()}, nil
	}
	if earlier := m.once[string(r.GetIdempotencyKey())]; earlier != nil {
		return &kringv1.Response{Version: earlier.GetVersion(), Number: earlier.GetNumber(), Replayed: true}, nil
	}
	c := r.GetCondition()
	if c.GetIfAbsent() && now != nil || len(c.GetIfVersions()) > 0 && !slices.Contains(c.GetIfVersions(), now.GetVersion()) {
		return &kringv1.Response{Code: kverr.PreconditionFailed, Version: now.GetVersion()}, nil
	}
	m.version++
	next := &kringv1.Response{Version: m.version, Value: r.GetValue(), Number: now.GetNumber() + r.GetIncrement()}
	m.keys[string(r.GetKey())] = next
	if r.GetOp() == kringv1.Op_OP_DELETE {
		delete(m.keys, string(r.GetKey()))
	}
	if id := string(r.GetIdempotencyKey()); id != "" {
		if m.once == nil {
			m.once = map[string]*kringv1.Response{}
		}
		m.once[id] = next
	}
	return &kringv1.Response{Version: next.GetVersion(), Number: next.GetNumber()}, nil
}
