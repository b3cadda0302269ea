package node

import (
	"sync"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
)

// The Go client tries a read with a limit, and repeats it on its other stream if the values are larger. The two
// requests count as one: the first for the token's rate, and the second in the metrics.

// willRepeatAsLargeRead reports whether an answered request is such a first try.
func (r *request) willRepeatAsLargeRead() bool {
	return r.response.Code == kverr.ValueTooLarge && r.req.ReadLimit > 0 && !r.req.RepeatsRead
}

// repeatCredits counts the repeats for which each token has paid, because any client can set Request.RepeatsRead.
type repeatCredits struct {
	mu      sync.Mutex
	byToken map[string]int // no zeros
}

// maxRepeatCredits bounds the burst that a token can save up.
const maxRepeatCredits = 4096

func (c *repeatCredits) add(token string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.byToken == nil {
		c.byToken = map[string]int{}
	}
	c.byToken[token] = min(c.byToken[token]+1, maxRepeatCredits)
}

// consume reports whether req is a repeat for which the token has paid.
func (c *repeatCredits) consume(token string, req *kringv1.Request) bool {
	if !req.RepeatsRead || req.Op != kringv1.Op_OP_GET && (req.Op != kringv1.Op_OP_TRANSACT || transactionWrites(req)) {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	paid := c.byToken[token]
	if paid > 1 {
		c.byToken[token]--
	} else {
		delete(c.byToken, token)
	}
	return paid > 0
}
