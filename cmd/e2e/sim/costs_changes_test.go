//go:build sim

package sim

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/kringdb/kring/cmd/internal/identity"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/node/store"
)

// changes records a join and a removal in an idle cluster, and then beside 100 small writes a second.
func (m *costMeter) changes() {
	m.joinAndRemove("idle")
	value, stopped := []byte(m.value(smallValue)), false
	wait := m.beside(func() {
		for i := 0; !stopped; i++ {
			key, next := fmt.Append(nil, "load/", i%1000), time.Now().Add(10*time.Millisecond)
			m.call("a write of the load", func() error {
				return onlyError(m.client.Put(context.Background(), key, value))
			})
			m.sleep(time.Until(next))
		}
	})
	m.joinAndRemove("beside writes")
	stopped = true
	wait()
}

func (m *costMeter) joinAndRemove(beside string) {
	joiner := m.add(identity.Node)
	m.servers = m.servers[:len(m.servers)-1] // it has no counters before its start
	m.change("join", joiner.id, beside, joiner, func() {
		m.servers = append(m.servers, joiner)
		joiner.start()
	})
	inZone := func(s *server) bool { return s.role == identity.Node && s.zone == joiner.zone }
	leaver := m.servers[slices.IndexFunc(m.servers, inZone)]
	leaver.leaves = true
	defer m.retire(leaver)
	m.change("remove", leaver.id, beside, joiner, func() {
		err := m.kring("remove", leaver.id, "--yes").err()
		m.check(progress, err == nil, "the removal fails: %v", err)
	})
}

// change records the time of an operation, its copies, the cluster's traffic, and what the receiving node writes.
func (m *costMeter) change(kind, node, beside string, receiver *server, begin func()) {
	m.sleep(2 * store.DefaultRetainFor) // the sizes are measured, and the log is trimmed
	before, written, moved := m.counters(), receiver.disk.writtenBytes.Load(), -1
	syncs, files, decisions := receiver.disk.syncs.Load(), receiver.disk.createdFiles.Load(), m.history.decisions.Load()
	begin()
	for limit := time.Now().Add(recoveryTimeout); moved < 0 && time.Now().Before(limit); {
		m.sleep(20 * time.Millisecond)
		all := need(ask(m.world, m.rest.Operations)).Operations
		isDone := func(o api.Operation) bool { return o.Kind == kind && o.Node == node && o.State == "done" }
		if i := slices.IndexFunc(all, isDone); i >= 0 {
			moved = all[i].Moved.Copies
		}
	}
	m.check(progress, moved >= 0, "%s %s does not end", kind, node)
	c := m.since(before)
	messages := c[costMessages]
	c[costMessages], c[costSeeks], c[costRead], c[costAllocated] = notMeasured, notMeasured, notMeasured, notMeasured
	c[costWritten], c[costCopies] = float64(receiver.disk.writtenBytes.Load()-written), float64(moved)
	m.record(kind+", "+beside, c)
	if kind != "join" || beside != "beside writes" {
		return
	}
	perCopy := func(total int64) float64 { return float64(total) / float64(moved) }
	c = unmeasuredCosts()
	c[costSyncs], c[costMessages] = perCopy(receiver.disk.syncs.Load()-syncs), perCopy(int64(messages))
	c[costFiles] = perCopy(receiver.disk.createdFiles.Load() - files)
	c[costDecisions] = perCopy(m.history.decisions.Load() - decisions)
	m.record("a copy of that join", c)
}
