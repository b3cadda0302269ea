package node

import (
	"log/slog"
	"sync"
	"time"

	"github.com/kringdb/kring/node/store"
	"github.com/kringdb/kring/ring"
)

// pinFor is how long the log is kept for a joiner that has received a snapshot and still has to catch up.
const pinFor = 10 * time.Minute

// pins contains the snapshots that were sent and whose joiners still have to catch up. They stay open, because the
// store does not trim the log after an open snapshot. Otherwise the log might no longer reach back to the snapshot when
// a slow joiner has received it. The joiner would then start again, forever. There is at most one snapshot for each
// partition and joiner.
type pins struct {
	log *slog.Logger

	mu sync.Mutex
	of map[pinned]pin
}

type pinned struct {
	partition ring.PartitionID
	joiner    ring.Replica
}

type pin struct {
	snapshot store.Snapshot
	since    time.Time
}

// keep adds a snapshot, and closes an earlier one for the same partition and joiner.
func (p *pins) keep(id ring.PartitionID, joiner ring.Replica, snapshot store.Snapshot) {
	p.mu.Lock()
	defer p.mu.Unlock()
	key := pinned{id, joiner}
	if old, ok := p.of[key]; ok {
		p.let(key, old)
	}
	if p.of == nil {
		p.of = make(map[pinned]pin)
	}
	p.of[key] = pin{snapshot, time.Now()}
}

// let closes one snapshot and removes it. mu must be held.
func (p *pins) let(key pinned, old pin) {
	delete(p.of, key)
	if err := old.snapshot.Close(); err != nil {
		p.log.Warn("a snapshot that was sent could not be closed", "partition", key.partition, "error", err)
	}
}

// sweep closes the snapshots that are older than pinFor, and those that no joiner needs according to t. That is so if
// this node is no longer the primary, or if the replica no longer joins the partition.
func (p *pins) sweep(self ring.Replica, t *ring.Table, now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for key, old := range p.of {
		config := t.Partition(key.partition)
		if config == nil || config.Primary != self || !config.IsJoining(key.joiner) || now.Sub(old.since) > pinFor {
			p.let(key, old)
		}
	}
}

// end closes all snapshots.
func (p *pins) end() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for key, old := range p.of {
		p.let(key, old)
	}
}
