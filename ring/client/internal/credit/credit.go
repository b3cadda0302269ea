// Package credit keeps a restore within a node's rate limit of moves.
//
// Beside clients, a restore must also send evenly. A burst fills the queue of a link however low the rate is, so the
// throttle would keep lowering the rate while the link is mostly idle.
package credit

import (
	"context"
	"sync"
	"time"

	"github.com/kringdb/kring/internal/backoff"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

const (
	largestWrite = 64 << 10  // bytes, unless one key has more
	reserveStep  = 128 << 10 // bytes that are reserved at a time
	// After lifetime, a Credit reserves no more. So a call ends in time, however low the limit is.
	lifetime = time.Second
	// lowestPace spends a reservation within half of lifetime. The node still enforces a lower limit.
	lowestPace = float64(2 * reserveStep * time.Second / lifetime)
	// burst is the time whose bytes may leave at once. The bursts to a few nodes stay below the throttle's lowest threshold.
	burst = 4 * time.Millisecond
)

// Reserve takes bytes from a node's rate limit.
type Reserve func(bytes int) (*kringv1.ReserveBytesResponse, error)

// Credit is what one call of a restore may write to one node. Its methods are safe for concurrent use.
type Credit struct {
	Wanted int // bytes that are not reserved yet; set it before the first Take

	mu        sync.Mutex
	left      int // bytes that are reserved and not used
	postponed bool
	end       time.Time // lifetime after the first reservation
	pace      float64   // bytes a second; 0: the throttle does not lower the rate
	due       time.Time // of the next write, at that pace
}

// Take waits until the next write may leave, or returns false if it is postponed. fill prepares a write of at most so
// many bytes, and returns its cost. Its last call counts.
func (c *Credit) Take(ctx context.Context, reserve Reserve, fill func(most int) (cost int)) (bool, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.postponed {
		return false, nil
	}
	most := c.writeBytes()
	cost := fill(most)
	if c.left < cost {
		if err := c.refill(cost, reserve); err != nil || c.postponed {
			return false, err
		}
		if c.writeBytes() < most {
			cost = fill(c.writeBytes())
		}
	}
	c.left -= cost
	if c.pace > 0 {
		if early := time.Until(c.due); early > burst/2 {
			backoff.Pause(ctx, early)
		}
		c.due = c.due.Add(time.Duration(float64(cost) / c.pace * float64(time.Second)))
	}
	return true, nil
}

// writeBytes returns the size of a write. Small ones may not keep the pace on slow disks or long links. Then clients
// notice little, so the throttle raises the pace.
func (c *Credit) writeBytes() int {
	if c.pace == 0 {
		return largestWrite
	}
	return int(min(c.pace*burst.Seconds(), largestWrite))
}

// refill reserves enough for a write of that cost, or sets postponed.
func (c *Credit) refill(cost int, reserve Reserve) error {
	if c.end.IsZero() {
		c.end = time.Now().Add(lifetime)
	}
	if time.Now().After(c.end) {
		c.postponed = true
		return nil
	}
	step := max(cost-c.left, min(c.Wanted, reserveStep))
	resp, err := reserve(step)
	if err != nil {
		return err
	}
	c.Wanted, c.left, c.postponed = c.Wanted-step, c.left+step, resp.GetPostponed()
	c.pace, c.due = float64(resp.GetPaceBytesPerSecond()), time.Now()
	if c.pace > 0 {
		c.pace = max(c.pace, lowestPace)
	}
	return nil
}
