package redis

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/kringdb/kring/ring/access"
)

// census has the numbers of keys for INFO. Clients send INFO on each new connection, and a count reads all keys. So one count
// runs at a time, and counts take a small share of the time.
type census struct {
	server  *Server
	running sync.WaitGroup

	mu       sync.Mutex
	keys     [databases]int64 // of the last complete count
	next     time.Time        // of the next count
	counting chan struct{}    // nil between counts; closed when INFO waits no longer
}

const (
	censusPause    = 50 // times the duration of the last count
	censusPatience = 500 * time.Millisecond
)

// lines returns the section Keyspace, with the databases that the caller may list. Kring does not count keys with an expiry.
func (c *census) lines(rights *access.Holder) (lines []string) {
	var visible []int
	for n := range databases {
		if _, err := databaseOf(n).ranges("", rights); err == nil {
			visible = append(visible, n)
		}
	}
	if len(visible) == 0 {
		return nil
	}
	if counting := c.begin(); counting != nil {
		<-counting
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, n := range visible {
		if c.keys[n] > 0 {
			lines = append(lines, fmt.Sprintf("db%d:keys=%d,expires=0,avg_ttl=0", n, c.keys[n]))
		}
	}
	return lines
}

func (c *census) begin() <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.counting == nil && time.Now().After(c.next) {
		counting := make(chan struct{})
		c.counting = counting
		c.running.Go(func() {
			release := sync.OnceFunc(func() { close(counting) })
			defer release()
			defer time.AfterFunc(censusPatience, release).Stop()
			c.count(c.server.ctx)
		})
	}
	return c.counting
}

func (c *census) count(ctx context.Context) {
	var keys [databases]int64
	var err error
	began := time.Now()
	for n := 0; n < databases && err == nil; n++ {
		keys[n], err = c.server.countKeys(ctx, databaseOf(n), nil)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.counting, c.next = nil, time.Now().Add(max(censusPause*time.Since(began), time.Second))
	if err == nil {
		c.keys = keys
	} else if ctx.Err() == nil {
		c.server.Log.Warn("cannot count the keys of Redis's databases: INFO shows older numbers", "error", err)
	}
}
