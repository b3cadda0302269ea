package redis

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/kringdb/kring/gateway/internal/redis/layout"
	"github.com/kringdb/kring/ring/access"
)

// keyspaceStats has the numbers of INFO that describe the whole cluster.
type keyspaceStats struct {
	server                             *Server
	keyCountRefresher, expiryRefresher statsRefresher

	mu              sync.Mutex
	keysPerDatabase [layout.DatabaseCount]int64 // result of the last complete count
	expiredTotal    uint64
	expiredByNode   map[string]uint64 // the last number of each node
}

// statsRefresher refreshes some numbers of keyspaceStats. Clients send INFO on each new connection, and a count reads
// all keys. So one refresh runs at a time, and refreshes take a small share of the time.
type statsRefresher struct {
	mu          sync.Mutex
	nextRefresh time.Time
	refreshDone chan struct{} // nil between refreshes; closed when INFO waits no longer
}

const (
	statsRefreshPauseFactor = 50 // multiplies the duration of the last refresh
	statsRefreshWait        = 500 * time.Millisecond
)

// refresh starts renew if that is due, and waits briefly for it.
func (r *statsRefresher) refresh(s *Server, renew func(context.Context) error) {
	r.mu.Lock()
	if r.refreshDone == nil && time.Now().After(r.nextRefresh) {
		running := make(chan struct{})
		r.refreshDone = running
		s.backgroundGroup.Go(func() {
			release, began := sync.OnceFunc(func() { close(running) }), time.Now()
			defer release()
			defer time.AfterFunc(statsRefreshWait, release).Stop()
			if err := renew(s.ctx); err != nil && s.ctx.Err() == nil {
				s.Log.Warn("Redis's INFO shows older numbers", "error", err)
			}
			r.mu.Lock()
			defer r.mu.Unlock()
			r.refreshDone, r.nextRefresh = nil, time.Now().Add(max(statsRefreshPauseFactor*time.Since(began), time.Second))
		})
	}
	running := r.refreshDone
	r.mu.Unlock()
	if running != nil {
		<-running
	}
}

// keyspaceLines returns the section Keyspace, with the databases that the caller may list. Kring does not count keys with an expiry.
func (s *keyspaceStats) keyspaceLines(rights *access.Holder) (lines []string) {
	var visible []int
	for n := range layout.DatabaseCount {
		if _, err := rangesOf(layout.DatabaseOf(n), "", rights); err == nil {
			visible = append(visible, n)
		}
	}
	if len(visible) == 0 {
		return nil
	}
	s.keyCountRefresher.refresh(s.server, s.countKeys)
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, n := range visible {
		if s.keysPerDatabase[n] > 0 {
			lines = append(lines, fmt.Sprintf("db%d:keys=%d,expires=0,avg_ttl=0", n, s.keysPerDatabase[n]))
		}
	}
	return lines
}

func (s *keyspaceStats) countKeys(ctx context.Context) (err error) {
	var keys [layout.DatabaseCount]int64
	for n := range keys {
		if keys[n], err = s.server.countKeys(ctx, layout.DatabaseOf(n), nil); err != nil {
			return fmt.Errorf("count the keys of database %d: %w", n, err)
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.keysPerDatabase = keys
	return nil
}

// expiredKeys returns how many keys have expired in the cluster.
func (s *keyspaceStats) expiredKeys() uint64 {
	s.expiryRefresher.refresh(s.server, s.countExpired)
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.expiredTotal
}

// countExpired adds the growth of each node's number. Their sum would fall when a node restarts or leaves, and Prometheus
// would then count all of it again.
func (s *keyspaceStats) countExpired(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, s.server.config.commandTimeout)
	defer cancel()
	cluster, err := s.server.Client.Cluster(ctx)
	if err != nil {
		return fmt.Errorf("ask the coordinators for the number of expired keys: %w", err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(cluster.GetNodes()) == 0 { // no coordinator leads
		return nil
	}
	expiredAt := map[string]uint64{}
	for _, node := range cluster.GetNodes() {
		id := node.GetMember().GetNodeId()
		before, now := s.expiredByNode[id], node.GetLoad().GetExpiredKeys()
		if node.GetLoad() == nil { // the leader has had no heartbeat yet
			now = before
		}
		s.expiredTotal, expiredAt[id] = s.expiredTotal+now-min(before, now), now
	}
	s.expiredByNode = expiredAt
	return nil
}
