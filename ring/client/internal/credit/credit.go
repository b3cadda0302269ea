// Package credit keeps a restore within a node's rate limit of moves (Credit), and out of the way of other clients on
// its links (Window).
package credit

import (
	"sync"
	"time"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

const (
	reserveStepBytes = 128 << 10 // bytes that are reserved at a time
	// After lifetime, a Credit reserves no more. So a call ends in time, however low the limit is.
	lifetime = time.Second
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
	besideClients  bool
}

// Take reserves the cost of a write. It returns false if the write is postponed.
func (c *Credit) Take(cost int, reserve Reserve) (bool, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.postponed && c.availableBytes < cost {
		if err := c.refill(cost, reserve); err != nil {
			return false, err
		}
	}
	c.availableBytes -= cost
	return !c.postponed, nil
}

// BesideClients reports whether the cluster had other clients at the last reservation.
func (c *Credit) BesideClients() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.besideClients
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
	c.besideClients = resp.GetPaceBytesPerSecond() > 0
	return nil
}
