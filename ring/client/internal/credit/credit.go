// Package credit keeps a restore within a node's rate limit of moves.
//
// While clients are active, a restore must also send evenly. A burst fills the queue of a link however low the rate
// is, and the clients' requests would wait behind it.
package credit

import (
	"context"
	"sync"
	"time"

	"github.com/kringdb/kring/internal/backoff"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

const (
	maxWriteBytes    = 64 << 10  // bytes, unless one key has more
	reserveStepBytes = 128 << 10 // bytes that are reserved at a time
	// After lifetime, a Credit reserves no more. So a call ends in time, however low the limit is.
	lifetime = time.Second
	// minBytesPerSecond spends a reservation within half of lifetime. The node still enforces a lower limit.
	minBytesPerSecond = float64(2 * reserveStepBytes * time.Second / lifetime)
	// burstDuration is the time whose bytes may leave at once.
	burstDuration = 4 * time.Millisecond
)

// Reserve takes bytes from a node's rate limit.
type Reserve func(bytes int) (*kringv1.ReserveBytesResponse, error)

// Credit is what one call of a restore may write to one node. Its methods are safe for concurrent use.
type Credit struct {
	UnreservedBytes int // bytes that are not reserved yet; set it before the first Take

	mu             sync.Mutex
	availableBytes int // bytes that are reserved and not used
	postponed      bool
	expiresAt      time.Time // lifetime after the first reservation
	bytesPerSecond float64   // 0: clients do not lower the rate
	nextWriteAt    time.Time // follows from bytesPerSecond
}

// Take waits until the next write may leave, or returns false if it is postponed. fill prepares a write of at most so
// many bytes, and returns its cost. Its last call counts.
func (c *Credit) Take(ctx context.Context, reserve Reserve, fill func(maxBytes int) (cost int)) (bool, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.postponed {
		return false, nil
	}
	maxBytes := c.writeSize()
	cost := fill(maxBytes)
	if c.availableBytes < cost {
		if err := c.refill(cost, reserve); err != nil || c.postponed {
			return false, err
		}
		if c.writeSize() < maxBytes {
			cost = fill(c.writeSize())
		}
	}
	c.availableBytes -= cost
	if c.bytesPerSecond > 0 {
		if early := time.Until(c.nextWriteAt); early > burstDuration/2 {
			backoff.Sleep(ctx, early)
		}
		c.nextWriteAt = c.nextWriteAt.Add(time.Duration(float64(cost) / c.bytesPerSecond * float64(time.Second)))
	}
	return true, nil
}

// writeSize returns the size of a write.
func (c *Credit) writeSize() int {
	if c.bytesPerSecond == 0 {
		return maxWriteBytes
	}
	return int(min(c.bytesPerSecond*burstDuration.Seconds(), maxWriteBytes))
}

// refill reserves enough for a write of that cost, or sets postponed.
func (c *Credit) refill(cost int, reserve Reserve) error {
	if c.expiresAt.IsZero() {
		c.expiresAt = time.Now().Add(lifetime)
	}
	if time.Now().After(c.expiresAt) {
		c.postponed = true
		return nil
	}
	step := max(cost-c.availableBytes, min(c.UnreservedBytes, reserveStepBytes))
	resp, err := reserve(step)
	if err != nil {
		return err
	}
	c.UnreservedBytes, c.availableBytes, c.postponed = c.UnreservedBytes-step, c.availableBytes+step, resp.GetPostponed()
	c.bytesPerSecond, c.nextWriteAt = float64(resp.GetPaceBytesPerSecond()), time.Now()
	if c.bytesPerSecond > 0 {
		c.bytesPerSecond = max(c.bytesPerSecond, minBytesPerSecond)
	}
	return nil
}
