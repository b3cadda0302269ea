package cold

import (
	"slices"
	"sync"
)

const (
	// FreeBytes of each claim never wait, so that small values do not queue behind large ones.
	FreeBytes = 64 << 10
	// claimBytes is the memory of all claims together, without that of the oldest one.
	claimBytes = 16 << 20
)

// claims bounds the memory of values from before their read until the reader has handed them over.
type claims struct {
	mu       sync.Mutex
	released sync.Cond
	open     []*Claim // those above FreeBytes, the oldest first
	bytes    int
}

// Claim is the memory of one request's values. It is safe for concurrent use.
type Claim struct {
	all        *claims
	limit      int
	asked, has int
	open       bool
}

// Claim returns an empty claim that can grow to limit bytes. The caller must release it.
func (d *Disk) Claim(limit int) *Claim { return &Claim{all: &d.claims, limit: limit} }

// Add waits until there is memory for so many more bytes. It returns false once the claim has exceeded its limit. The
// oldest claim never waits, so claims that grow in steps cannot block each other permanently.
func (c *Claim) Add(bytes int) bool {
	all := c.all
	all.mu.Lock()
	defer all.mu.Unlock()
	c.asked += bytes
	if c.asked > FreeBytes && !c.open {
		c.open, all.open = true, append(all.open, c)
	}
	for c.asked <= c.limit {
		if !c.open {
			return true
		}
		if all.open[0] == c || all.bytes+bytes <= claimBytes {
			c.has, all.bytes = c.has+bytes, all.bytes+bytes
			return true
		}
		all.released.Wait()
	}
	return false
}

// Release ends the claim. No call of Add may be in progress.
func (c *Claim) Release() {
	if !c.open {
		return
	}
	all := c.all
	all.mu.Lock()
	defer all.mu.Unlock()
	all.bytes -= c.has
	all.open = slices.DeleteFunc(all.open, func(other *Claim) bool { return other == c })
	all.released.Broadcast()
}
