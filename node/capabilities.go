package node

import (
	"github.com/kringdb/kring/node/internal/account"
	"github.com/kringdb/kring/node/internal/backlog"
	"github.com/kringdb/kring/node/internal/host"
	"github.com/kringdb/kring/node/internal/lineage"
	"github.com/kringdb/kring/node/internal/pacer"
	"github.com/kringdb/kring/node/internal/replayed"
	"github.com/kringdb/kring/node/internal/survey"
	"github.com/kringdb/kring/node/store"
)

// storeCapabilities are the optional interfaces of a node's store. The stores of package store have them all. An application
// may supply another store, and then the field of each interface that it lacks is nil.
type storeCapabilities struct {
	host.Capabilities
	scanner          store.Scanner
	freezer          store.Freezer
	measurer         store.Measurer
	accessKeeper     store.AccessKeeper
	pendingKeeper    store.PendingKeeper
	pacerOwner       pacer.Owner
	moveAccounts     account.Store
	lineage          lineage.Disk
	logReader        survey.LogReader
	gcBacklog        backlog.Store
	replayedRequests replayed.Store
	coldStore        coldStore
	prober           interface{ Probe() (bool, error) }
	diskSpace        interface{ Exhausted() bool }
	logStats         interface{ LogStats() store.Stats }
}

func capabilitiesOf(s store.Store) (a storeCapabilities) {
	resolveCapability(s, &a.Historian)
	resolveCapability(s, &a.Walker)
	resolveCapability(s, &a.Sizer)
	resolveCapability(s, &a.Checker)
	resolveCapability(s, &a.Repairs)
	resolveCapability(s, &a.scanner)
	resolveCapability(s, &a.freezer)
	resolveCapability(s, &a.measurer)
	resolveCapability(s, &a.accessKeeper)
	resolveCapability(s, &a.pendingKeeper)
	resolveCapability(s, &a.pacerOwner)
	resolveCapability(s, &a.moveAccounts)
	resolveCapability(s, &a.lineage)
	resolveCapability(s, &a.logReader)
	resolveCapability(s, &a.gcBacklog)
	resolveCapability(s, &a.replayedRequests)
	resolveCapability(s, &a.coldStore)
	resolveCapability(s, &a.prober)
	resolveCapability(s, &a.diskSpace)
	resolveCapability(s, &a.logStats)
	return a
}

// resolveCapability finds a capability in s. A store that wraps another one keeps that store's capabilities if it has
// Unwrap.
func resolveCapability[T any](s store.Store, capability *T) {
	if found, ok := s.(T); ok {
		*capability = found
	} else if wrapper, ok := s.(interface{ Unwrap() store.Store }); ok {
		resolveCapability(wrapper.Unwrap(), capability)
	}
}
