//go:build sim

package sim

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kringdb/kring/bench/faults"
)

const (
	installed     = "snapshot taken in" // the log line of a new copy
	allPartitions = ""
	// oldestPosition is how far a watcher of the load may be behind: a position comes every 15 s, and a fault lasts about as long.
	oldestPosition = 45 * time.Second
)

// history knows when docs/watch.md allows the reset of a watch: after a restore of the coordinators, and if no in-sync copy of a
// partition has the missed changes. A new copy starts without them, and a damaged node may drop them.
type history struct {
	restored    atomic.Bool  // the coordinators are being restored
	resetsUntil atomic.Int64 // Unix nanoseconds: after that
	stalled     atomic.Int64 // Unix nanoseconds: when a partition last waited for restartedWaits. Its watches keep their position meanwhile
	installs    atomic.Int64 // installed snapshots
	decisions   atomic.Int64 // changes of partitions

	mu   sync.Mutex
	lost map[string]map[string]time.Time // keyed by partition and node
}

func (h *history) recordLoss(node, partition string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.lost == nil {
		h.lost = map[string]map[string]time.Time{}
	}
	if h.lost[partition] == nil {
		h.lost[partition] = map[string]time.Time{}
	}
	h.lost[partition][node] = time.Now()
}

// mayLack reports whether a partition has so many copies without history that they can be its whole in-sync set.
func (h *history) mayLack(minInSync int) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	oldest := oldestPosition
	if time.Since(time.Unix(0, h.stalled.Load())) < oldestPosition {
		oldest += restartedWaits
	}
	for _, nodes := range h.lost {
		without := map[string]bool{}
		for _, losses := range []map[string]time.Time{nodes, h.lost[allPartitions]} {
			for node, at := range losses {
				if time.Since(at) < oldest {
					without[node] = true
				}
			}
		}
		if len(without) >= minInSync {
			return true
		}
	}
	return h.restored.Load() || time.Now().UnixNano() < h.resetsUntil.Load()
}

// fullStore has all calls that the checked loads know.
type fullStore interface {
	faults.Store
	faults.Watcher
	faults.OnceTransactor
	faults.OptionWriter
}

// resettable excuses the resets that the history explains.
type resettable struct {
	fullStore
	unsynced *sync.Map // the prefixes whose watches have been reset, and have not caught up since
	excuse   func(prefix string, unsynced bool)
}

func (s resettable) Watch(ctx context.Context, prefix, since string, take func(faults.Change)) error {
	return s.fullStore.Watch(ctx, prefix, since, func(change faults.Change) {
		switch change.Event {
		case "reset":
			_, again := s.unsynced.LoadOrStore(prefix, true)
			s.excuse(prefix, again)
		case "synced":
			s.unsynced.Delete(prefix)
		}
		take(change)
	})
}

// newLoad also allows a second reset before a watch has caught up: it was interrupted, or a partition was offline at the first one.
func (c *cluster) newLoad(s fullStore, config faults.LoadConfig) (load *faults.Load) {
	log := slog.New(logHandler{logs: c.logs, member: "client", process: c.desk})
	load = faults.NewLoad(resettable{s, new(sync.Map), func(prefix string, unsynced bool) {
		log.Info("a watch is reset", "prefix", prefix, "again", unsynced)
		if unsynced || c.history.mayLack(int(c.shape.MinInSync)) {
			load.AllowResets(false) // resets stay allowed for the next 30 s
		}
	}}, faults.NewClock(), c.random.Uint64(), config)
	return load
}
