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

// expiringSet is a set whose members leave after a while. It holds only hints, so it drops new members when it is full.
type expiringSet[T comparable] struct {
	lifetime        time.Duration
	lastExpiryNanos atomic.Int64 // the expiry of the newest member, in Unix nanoseconds

	mu       sync.Mutex
	expiries map[T]time.Time
}

func (r *expiringSet[T]) add(member T) {
	const most = 4096
	r.mu.Lock()
	defer r.mu.Unlock()
	now := time.Now()
	if r.expiries == nil || r.empty() {
		r.expiries = map[T]time.Time{}
	}
	if len(r.expiries) == most {
		maps.DeleteFunc(r.expiries, func(_ T, end time.Time) bool { return end.Before(now) })
	}
	if len(r.expiries) < most {
		r.expiries[member] = now.Add(r.lifetime)
		r.lastExpiryNanos.Store(now.Add(r.lifetime).UnixNano())
	}
}

func (r *expiringSet[T]) empty() bool { return r.lastExpiryNanos.Load() < time.Now().UnixNano() }

func (r *expiringSet[T]) has(member T) bool {
	if r.empty() {
		return false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return time.Now().Before(r.expiries[member])
}

// partitionOf returns 0 while the gateway has no partition map.
func partitionOf(table *ring.Table, key string) ring.PartitionID {
	if table == nil || !table.Formed() {
		return 0
	}
	return ring.PartitionOf(resp.Bytes(key), uint32(len(table.Partitions)))
}

// anyPartitionOffline reports whether a key's partition lacks replicas, or has recently not answered a read.
func (s *Server) anyPartitionOffline(keys []string) bool {
	table := s.Client.Table()
	return table != nil && table.Formed() && slices.ContainsFunc(keys, func(key string) bool {
		id := partitionOf(table, key)
		return table.Partitions[id].Short(int(table.Settings.MinInSync)) || s.unresponsivePartitions.has(id)
	})
}
