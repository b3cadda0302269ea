package bench

import (
	"context"

	"github.com/kringdb/kring/proto/kverr"
)

// Transactor is a Target that can write several keys in one transaction. The keys must differ. values has one value for
// each key. The methods keep neither.
type Transactor interface {
	// PutAll writes all keys or none.
	PutAll(ctx context.Context, keys, values [][]byte) error
	// Transfer reads all keys at one moment and passes each value to check. Then it writes all keys, on the condition that
	// none has changed. After a conflict, it starts again. An absent key is kverr.NotFound.
	Transfer(ctx context.Context, keys, values [][]byte, check func(key, value []byte) error) error
}

// The workloads of transactions.
const (
	workloadTransfer = "transfer"
	workloadPair     = "pair"
	workloadWide     = "wide"
)

// WideKeys is the number of keys in a transaction of the workload wide.
const WideKeys = 1024

// transactionKeys is the number of keys in each transaction, by workload.
var transactionKeys = map[string]uint64{workloadTransfer: 2, workloadPair: 2, workloadWide: WideKeys}

// nextTransaction fills op with different keys and their values. The distribution selects the first two. Further keys follow
// the second one.
func (s *mixSource) nextTransaction(op *Operation, first uint64) {
	count, width := s.mix.Keys.Count, transactionKeys[s.mix.Workload]
	if s.keys == nil {
		s.keys, s.values = make([][]byte, width), make([][]byte, width)
	}
	number, next := first, s.chooser.next(s.random)
	for i := range s.keys {
		s.keys[i] = s.mix.Keys.Append(s.keys[i][:0], number)
		s.values[i] = s.appendValue(s.values[i][:0], s.keys[i], number)
		if next == first {
			next = (next + 1) % count
		}
		number, next = next, (next+1)%count
	}
	op.Value, op.Keys, op.Values = s.values[0], s.keys, s.values
}

// transact carries out an operation on several keys.
func (w *workerState) transact(ctx context.Context) error {
	c := &w.runner.config
	t, ok := c.Target.(Transactor)
	switch {
	case !ok:
		return kverr.Newf(kverr.BadRequest, "target %q has no transactions", c.Target.Describe().Name)
	case w.op.Kind == OpPutAll:
		return t.PutAll(ctx, w.op.Keys, w.op.Values)
	case c.Unverified:
		return t.Transfer(ctx, w.op.Keys, w.op.Values, func(_, _ []byte) error { return nil })
	}
	return t.Transfer(ctx, w.op.Keys, w.op.Values, c.Workload.Check)
}
