// Package credit keeps a restore within a node's rate limit of moves (Credit), and out of the way of other clients on
// its links (Window).
package credit

import (
	"cmp"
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
	Window          Window

	mu             sync.Mutex
	availableBytes int       // bytes that are reserved and not used
	began          time.Time // of the first reservation
	answer         *kringv1.ReserveBytesResponse
}

// Take reserves the cost of a write, and returns the node's last answer. That may postpone the write.
func (c *Credit) Take(cost int, reserve Reserve) (*kringv1.ReserveBytesResponse, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.answer.GetPostponed() || c.availableBytes >= cost:
	case c.answer != nil && time.Since(c.began) > lifetime:
		c.answer = &kringv1.ReserveBytesResponse{Postponed: true}
	default:
		c.began = cmp.Or(c.began, time.Now())
		step := max(cost-c.availableBytes, min(c.UnreservedBytes, reserveStepBytes))
		answer, err := reserve(step)
		if err != nil {
			return nil, err
		}
		c.UnreservedBytes, c.availableBytes, c.answer = c.UnreservedBytes-step, c.availableBytes+step, answer
	}
	c.availableBytes -= cost
	return c.answer, nil
}
