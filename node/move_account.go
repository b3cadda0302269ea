package node

import (
	"github.com/kringdb/kring/node/internal/account"
	"github.com/kringdb/kring/node/internal/replica"
	"github.com/kringdb/kring/ring"
)

// newMoveAccounts gives package account what it needs of n.
func newMoveAccounts(n *Node) *account.Tracker {
	return account.New(account.Config{
		Store: n.cfg.Store, Log: n.log, SetMinRates: n.moveBudget.SetMinRates,
		Status: func() (status []replica.Status) {
			n.engine.withCore(func(_ replica.Time, core *replica.Core) { status = core.Status() })
			return status
		},
		CopyBytes: func(id ring.PartitionID) uint64 {
			return n.surveyor.Size(id)
		},
	})
}
