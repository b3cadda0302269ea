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

func (s *expiringSet[T]) add(member T) {
	const most = 4096
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	if s.expiries == nil || s.empty() {
		s.expiries = map[T]time.Time{}
	}
	if len(s.expiries) == most {
		maps.DeleteFunc(s.expiries, func(_ T, end time.Time) bool { return end.Before(now) })
	}
	if len(s.expiries) < most {
		s.expiries[member] = now.Add(s.lifetime)
		s.lastExpiryNanos.Store(now.Add(s.lifetime).UnixNano())
	}
}

func (s *expiringSet[T]) empty() bool { return s.lastExpiryNanos.Load() < time.Now().UnixNano() }

func (s *expiringSet[T]) has(member T) bool {
	if s.empty() {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return time.Now().Before(s.expiries[member])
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
