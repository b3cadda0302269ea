package cold

import (
	"slices"
	"sync"
)

const (
	// UnmeteredBytes of each claim never wait, so that small values do not queue behind large ones.
	UnmeteredBytes = 64 << 10
	// maxClaimedBytes is the memory of all claims together, without that of the oldest one.
	maxClaimedBytes = 16 << 20
)

// memoryClaims bounds the memory of values from before their read until the reader has handed them over.
type memoryClaims struct {
	mu           sync.Mutex
	releasedCond sync.Cond
	active       []*MemoryClaim // those above UnmeteredBytes, the oldest first
	claimedBytes int
}

// MemoryClaim is the memory of one request's values. It is safe for concurrent use.
type MemoryClaim struct {
	pool                         *memoryClaims
	limit                        int
	requestedBytes, grantedBytes int
	active                       bool
}

// NewMemoryClaim returns an empty claim that can grow to limit bytes. The caller must release it.
func (d *Disk) NewMemoryClaim(limit int) *MemoryClaim {
	return &MemoryClaim{pool: &d.memoryClaims, limit: limit}
}

// Add waits until there is memory for so many more bytes. It returns false once the claim has exceeded its limit. The
// oldest claim never waits, so claims that grow in steps cannot block each other permanently.
func (c *MemoryClaim) Add(bytes int) bool {
	all := c.pool
	all.mu.Lock()
	defer all.mu.Unlock()
	c.requestedBytes += bytes
	if c.requestedBytes > UnmeteredBytes && !c.active {
		c.active, all.active = true, append(all.active, c)
	}
	for c.requestedBytes <= c.limit {
		if !c.active {
			return true
		}
		if all.active[0] == c || all.claimedBytes+bytes <= maxClaimedBytes {
			c.grantedBytes, all.claimedBytes = c.grantedBytes+bytes, all.claimedBytes+bytes
			return true
		}
		all.releasedCond.Wait()
	}
	return false
}

// Release ends the claim. No call of Add may be in progress.
func (c *MemoryClaim) Release() {
	if !c.active {
		return
	}
	all := c.pool
	all.mu.Lock()
	defer all.mu.Unlock()
	all.claimedBytes -= c.grantedBytes
	all.active = slices.DeleteFunc(all.active, func(other *MemoryClaim) bool { return other == c })
	all.releasedCond.Broadcast()
}
