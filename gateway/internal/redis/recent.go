package redis

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kringdb/kring/gateway/internal/redis/resp"
	"github.com/kringdb/kring/ring"
)

// recent is a set whose members leave after a while. It holds only hints, so it drops new members when it is full.
type recent[T comparable] struct {
	lifetime time.Duration
	last     atomic.Int64 // the end of the newest member, in Unix nanoseconds

	mu   sync.Mutex
	ends map[T]time.Time
}

func (r *recent[T]) add(member T) {
	const most = 4096
	r.mu.Lock()
	defer r.mu.Unlock()
	now := time.Now()
	if r.ends == nil || r.empty() {
		r.ends = map[T]time.Time{}
	}
	if len(r.ends) == most {
		maps.DeleteFunc(r.ends, func(_ T, end time.Time) bool { return end.Before(now) })
	}
	if len(r.ends) < most {
		r.ends[member] = now.Add(r.lifetime)
		r.last.Store(now.Add(r.lifetime).UnixNano())
	}
}

func (r *recent[T]) empty() bool { return r.last.Load() < time.Now().UnixNano() }

func (r *recent[T]) has(member T) bool {
	if r.empty() {
		return false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return time.Now().Before(r.ends[member])
}

// partitionOf returns 0 while the gateway has no partition map.
func partitionOf(table *ring.Table, key string) ring.PartitionID {
	if table == nil || !table.Formed() {
		return 0
	}
	return ring.PartitionOf(resp.Bytes(key), uint32(len(table.Partitions)))
}

// anyOffline reports whether a key's partition lacks replicas, or has recently not answered a read.
func (s *Server) anyOffline(keys []string) bool {
	table := s.Client.Table()
	return table != nil && table.Formed() && slices.ContainsFunc(keys, func(key string) bool {
		id := partitionOf(table, key)
		return table.Partitions[id].Short(int(table.Settings.MinInSync)) || s.silent.has(id)
	})
}
