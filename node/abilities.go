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

// abilities are the optional interfaces of a node's store. The stores of package store have them all. An application
// may supply another store, and then the field of each interface that it lacks is nil.
type abilities struct {
	host.Abilities
	scanner  store.Scanner
	freezer  store.Freezer
	measurer store.Measurer
	access   store.AccessKeeper
	pending  store.PendingKeeper
	pacer    pacer.Owner
	accounts account.Store
	lineage  lineage.Disk
	logs     survey.LogReader
	backlog  backlog.Store
	replayed replayed.Store
	cold     coldStore
	prober   interface{ Probe() (bool, error) }
	space    interface{ Exhausted() bool }
	logStats interface{ LogStats() store.Stats }
}

func abilitiesOf(s store.Store) (a abilities) {
	resolve(s, &a.Historian)
	resolve(s, &a.Walker)
	resolve(s, &a.Sizer)
	resolve(s, &a.Checker)
	resolve(s, &a.Repairs)
	resolve(s, &a.scanner)
	resolve(s, &a.freezer)
	resolve(s, &a.measurer)
	resolve(s, &a.access)
	resolve(s, &a.pending)
	resolve(s, &a.pacer)
	resolve(s, &a.accounts)
	resolve(s, &a.lineage)
	resolve(s, &a.logs)
	resolve(s, &a.backlog)
	resolve(s, &a.replayed)
	resolve(s, &a.cold)
	resolve(s, &a.prober)
	resolve(s, &a.space)
	resolve(s, &a.logStats)
	return a
}

// resolve finds an ability in s. A store that wraps another one keeps that store's abilities if it has Unwrap.
func resolve[T any](s store.Store, ability *T) {
	if found, ok := s.(T); ok {
		*ability = found
	} else if wrapper, ok := s.(interface{ Unwrap() store.Store }); ok {
		resolve(wrapper.Unwrap(), ability)
	}
}
