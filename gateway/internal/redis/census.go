package redis

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/kringdb/kring/gateway/internal/redis/layout"
	"github.com/kringdb/kring/ring/access"
)

// census has the numbers of INFO that describe the whole cluster.
type census struct {
	server           *Server
	ofKeys, ofExpiry survey

	mu        sync.Mutex
	keys      [layout.Databases]int64 // of the last complete count
	expired   uint64
	expiredAt map[string]uint64 // the last number of each node
}

// survey renews some numbers of the census. Clients send INFO on each new connection, and a count reads all keys. So one
// renewal runs at a time, and renewals take a small share of the time.
type survey struct {
	mu      sync.Mutex
	next    time.Time
	running chan struct{} // nil between renewals; closed when INFO waits no longer
}

const (
	surveyPause    = 50 // times the duration of the last renewal
	surveyPatience = 500 * time.Millisecond
)

// refresh starts renew if that is due, and waits briefly for it.
func (v *survey) refresh(s *Server, renew func(context.Context) error) {
	v.mu.Lock()
	if v.running == nil && time.Now().After(v.next) {
		running := make(chan struct{})
		v.running = running
		s.background.Go(func() {
			release, began := sync.OnceFunc(func() { close(running) }), time.Now()
			defer release()
			defer time.AfterFunc(surveyPatience, release).Stop()
			if err := renew(s.ctx); err != nil && s.ctx.Err() == nil {
				s.Log.Warn("Redis's INFO shows older numbers", "error", err)
			}
			v.mu.Lock()
			defer v.mu.Unlock()
			v.running, v.next = nil, time.Now().Add(max(surveyPause*time.Since(began), time.Second))
		})
	}
	running := v.running
	v.mu.Unlock()
	if running != nil {
		<-running
	}
}

// lines returns the section Keyspace, with the databases that the caller may list. Kring does not count keys with an expiry.
func (c *census) lines(rights *access.Holder) (lines []string) {
	var visible []int
	for n := range layout.Databases {
		if _, err := rangesOf(layout.DatabaseOf(n), "", rights); err == nil {
			visible = append(visible, n)
		}
	}
	if len(visible) == 0 {
		return nil
	}
	c.ofKeys.refresh(c.server, c.countKeys)
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, n := range visible {
		if c.keys[n] > 0 {
			lines = append(lines, fmt.Sprintf("db%d:keys=%d,expires=0,avg_ttl=0", n, c.keys[n]))
		}
	}
	return lines
}

func (c *census) countKeys(ctx context.Context) (err error) {
	var keys [layout.Databases]int64
	for n := range keys {
		if keys[n], err = c.server.countKeys(ctx, layout.DatabaseOf(n), nil); err != nil {
			return fmt.Errorf("count the keys of database %d: %w", n, err)
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.keys = keys
	return nil
}

// expiredKeys returns how many keys have expired in the cluster.
func (c *census) expiredKeys() uint64 {
	c.ofExpiry.refresh(c.server, c.countExpired)
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.expired
}

// countExpired adds the growth of each node's number. Their sum would fall when a node restarts or leaves, and Prometheus
// would then count all of it again.
func (c *census) countExpired(ctx context.Context) error {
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
		before, now := c.expiredAt[id], node.GetLoad().GetExpiredKeys()
		if node.GetLoad() == nil { // the leader has had no heartbeat yet
			now = before
		}
		c.expired, expiredAt[id] = c.expired+now-min(before, now), now
	}
	c.expiredAt = expiredAt
	return nil
}
