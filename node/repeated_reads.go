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

func (p *repeatCredits) add(token string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.byToken == nil {
		p.byToken = map[string]int{}
	}
	p.byToken[token] = min(p.byToken[token]+1, maxRepeatCredits)
}

// consume reports whether req is a repeat for which the token has paid.
func (p *repeatCredits) consume(token string, req *kringv1.Request) bool {
	if !req.RepeatsRead || req.Op != kringv1.Op_OP_GET && (req.Op != kringv1.Op_OP_TRANSACT || transactionWrites(req)) {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	paid := p.byToken[token]
	if paid > 1 {
		p.byToken[token]--
	} else {
		delete(p.byToken, token)
	}
	return paid > 0
}
