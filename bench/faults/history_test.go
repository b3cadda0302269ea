package faults

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestHistoriesAreChecked(t *testing.T) {
	const x, y = 0, 1
	reads := func(key int, list ...int) listAccess { return listAccess{key: key, elementsRead: list} }
	appendsTo := func(key int, list ...int) listAccess { return listAccess{key: key, elementsRead: list, isAppend: true} }
	txn := func(id int, call, ret time.Duration, o Outcome, accesses ...listAccess) *transaction {
		return &transaction{id: id, callTime: call, returnTime: ret, outcome: o, accesses: accesses}
	}
	both := txn(1, 0, 10, OK, appendsTo(x), appendsTo(y))
	unknown := txn(1, 0, 10, Unknown, appendsTo(x), appendsTo(y))
	for name, test := range map[string]struct {
		history []*transaction
		want    string
	}{
		"a read after a write":             {[]*transaction{both, txn(2, 11, 12, OK, reads(x, 1), reads(y, 1))}, ""},
		"an old read during a write":       {[]*transaction{both, txn(2, 10, 12, OK, reads(x), reads(y))}, ""},
		"an unknown write is never seen":   {[]*transaction{unknown, txn(2, 11, 12, OK, appendsTo(x))}, ""},
		"an unknown write is applied late": {[]*transaction{unknown, txn(2, 11, 12, OK, reads(x)), txn(3, 13, 14, OK, reads(y, 1))}, ""},

		"a stale read":            {[]*transaction{both, txn(2, 11, 12, OK, reads(x), reads(y))}, "ended before the start of T2"},
		"a stale read much later": {[]*transaction{both, txn(2, 11, 12, OK, reads(2)), txn(3, 13, 14, OK, reads(x))}, "did not see the write of T1"},
		"a read of one half":      {[]*transaction{both, txn(2, 1, 9, OK, reads(x, 1), reads(y))}, "wrote what was read by T2"},
		"single reads see one half": {
			[]*transaction{both, txn(2, 1, 2, OK, reads(x, 1)), txn(3, 3, 4, OK, reads(y))}, "ended before the start of T3",
		},
		"half of an unknown write": {
			[]*transaction{unknown, txn(2, 11, 12, OK, reads(x, 1)), txn(3, 13, 14, OK, reads(y))}, "did not see the write of T1",
		},
		"write skew": {
			[]*transaction{txn(1, 0, 9, OK, appendsTo(x), reads(y)), txn(2, 0, 9, OK, reads(x), appendsTo(y))}, "did not see the write of T2",
		},
		"readers disagree on the order": {[]*transaction{
			txn(1, 0, 9, OK, appendsTo(x)), txn(2, 0, 9, OK, appendsTo(y)),
			txn(3, 0, 9, OK, reads(x, 1), reads(y)), txn(4, 0, 9, OK, reads(x), reads(y, 2)),
		}, "no serial order"},
		"a read from the future": {[]*transaction{txn(2, 0, 1, OK, reads(x, 1)), txn(1, 2, 3, Unknown, appendsTo(x))}, "no serial order"},
		"a lost update":          {[]*transaction{both, txn(2, 0, 9, OK, appendsTo(x))}, "a write was lost"},
		"a refused write":        {[]*transaction{txn(1, 0, 1, Failed, appendsTo(x)), txn(2, 2, 3, OK, reads(x, 1))}, "was refused"},
		"an element twice":       {[]*transaction{both, txn(2, 11, 12, OK, reads(x, 1, 1))}, "no transaction has put it"},
	} {
		t.Run(name, func(t *testing.T) {
			h, err := newHistory(test.history)
			if err == nil {
				err = h.checkCycles()
			}
			if test.want == "" {
				require.NoError(t, err)
			} else {
				require.ErrorContains(t, err, test.want)
			}
		})
	}
}
