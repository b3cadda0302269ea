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
func (v *statsRefresher) refresh(s *Server, renew func(context.Context) error) {
	v.mu.Lock()
	if v.refreshDone == nil && time.Now().After(v.nextRefresh) {
		running := make(chan struct{})
		v.refreshDone = running
		s.backgroundGroup.Go(func() {
			release, began := sync.OnceFunc(func() { close(running) }), time.Now()
			defer release()
			defer time.AfterFunc(statsRefreshWait, release).Stop()
			if err := renew(s.ctx); err != nil && s.ctx.Err() == nil {
				s.Log.Warn("Redis's INFO shows older numbers", "error", err)
			}
			v.mu.Lock()
			defer v.mu.Unlock()
			v.refreshDone, v.nextRefresh = nil, time.Now().Add(max(statsRefreshPauseFactor*time.Since(began), time.Second))
		})
	}
	running := v.refreshDone
	v.mu.Unlock()
	if running != nil {
		<-running
	}
}

// keyspaceLines returns the section Keyspace, with the databases that the caller may list. Kring does not count keys with an expiry.
func (c *keyspaceStats) keyspaceLines(rights *access.Holder) (lines []string) {
	var visible []int
	for n := range layout.DatabaseCount {
		if _, err := rangesOf(layout.DatabaseOf(n), "", rights); err == nil {
			visible = append(visible, n)
		}
	}
	if len(visible) == 0 {
		return nil
	}
	c.keyCountRefresher.refresh(c.server, c.countKeys)
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, n := range visible {
		if c.keysPerDatabase[n] > 0 {
			lines = append(lines, fmt.Sprintf("db%d:keys=%d,expires=0,avg_ttl=0", n, c.keysPerDatabase[n]))
		}
	}
	return lines
}

func (c *keyspaceStats) countKeys(ctx context.Context) (err error) {
	var keys [layout.DatabaseCount]int64
	for n := range keys {
		if keys[n], err = c.server.countKeys(ctx, layout.DatabaseOf(n), nil); err != nil {
			return fmt.Errorf("count the keys of database %d: %w", n, err)
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.keysPerDatabase = keys
	return nil
}

// expiredKeys returns how many keys have expired in the cluster.
func (c *keyspaceStats) expiredKeys() uint64 {
	c.expiryRefresher.refresh(c.server, c.countExpired)
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.expiredTotal
}

// countExpired adds the growth of each node's number. Their sum would fall when a node restarts or leaves, and Prometheus
// would then count all of it again.
func (c *keyspaceStats) countExpired(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, c.server.config.commandTimeout)
	defer cancel()
	cluster, err := c.server.Client.Cluster(ctx)
	if err != nil {
		return fmt.Errorf("ask the coordinators for the number of expired keys: %w", err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(cluster.GetNodes()) == 0 { // no coordinator leads
		return nil
	}
	expiredAt := map[string]uint64{}
	for _, node := range cluster.GetNodes() {
		id := node.GetMember().GetNodeId()
		before, now := c.expiredByNode[id], node.GetLoad().GetExpiredKeys()
		if node.GetLoad() == nil { // the leader has had no heartbeat yet
			now = before
		}
		c.expiredTotal, expiredAt[id] = c.expiredTotal+now-min(before, now), now
	}
	c.expiredByNode = expiredAt
	return nil
}
