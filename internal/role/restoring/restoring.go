// Package restoring has the rules for the keys that a restore, or the applier of a standby, fills.
//
// Such keys have one owner: the process that has changed the fence to claim them. Its writes carry the number of that
// fence, and nodes refuse those of every earlier owner. An applier or a promotion owns all keys, and a restore a range.
//
// Unless it merges, the owner also closes its keys to clients. A client would otherwise take a key that has not arrived
// for absent, and its write would keep the saved value out. Nodes refuse the reads, writes and listings that touch a
// closed range. The gateways' own keys (package ownkeys) belong to no range.
package restoring

import (
	"context"
	"strings"
	"time"

	"github.com/kringdb/kring/internal/ownkeys"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

// ErrClosed is the answer to a request that touches a closed range. It names no prefix, which may be confidential.
var ErrClosed = kverr.Retry(kverr.Unavailable, time.Second,
	"these keys are closed until their restore is complete: see 'kring status'")

// ErrNotOwner is the answer to the write of a process that has lost its keys.
var ErrNotOwner = kverr.New(kverr.ReadOnly, "the right of this process to write has ended, because another "+
	"command has taken over its keys, or has made the cluster read-only: see 'kring status'")

// IsOwner reports whether a process may still write under the number of the fence that it has set.
func IsOwner(f ring.Fence, number uint64) bool {
	if f.Closed() {
		return f.Standby() && number == f.Number
	}
	for r := range Ranges(f.Restoring) {
		if r.Owner == number {
			return true
		}
	}
	return false
}

// HasOtherOwner reports whether a key lies in the range of a restore that has another number.
func HasOtherOwner(f ring.Fence, key []byte, number uint64) bool {
	for r := range Ranges(f.Restoring) {
		if r.Owner != 0 && r.Owner != number && r.contains(key) {
			return !f.Standby()
		}
	}
	return false
}

// ClosesAny reports whether a fence closes any keys.
func ClosesAny(f ring.Fence) bool {
	for range Prefixes(f.Restoring) {
		return true
	}
	return f.Loading
}

// ClosesAll reports whether a fence closes all keys of users.
func ClosesAll(f ring.Fence) bool { return f.Loading || !Find(f.Restoring, "").Open }

// ClosesKey reports whether a fence closes a key.
func ClosesKey(f ring.Fence, key []byte) bool {
	for r := range Ranges(f.Restoring) {
		if !r.Open && r.contains(key) {
			return true
		}
	}
	return f.Loading && Range{}.contains(key)
}

// ClosesPrefix reports whether a fence closes a key that begins with a prefix.
func ClosesPrefix(f ring.Fence, prefix string) bool {
	if prefix >= ownkeys.RangeStart && prefix < ownkeys.RangeEnd {
		return false
	}
	for p := range Prefixes(f.Restoring) {
		if Overlap(p, prefix) {
			return true
		}
	}
	return f.Loading
}

// ClosesRange reports whether a fence closes a key from one up to, and not including, another. An empty to means no
// end.
func ClosesRange(f ring.Fence, from, to string) bool {
	if from >= ownkeys.RangeStart && to != "" && to <= ownkeys.RangeEnd {
		return false
	}
	for p := range Prefixes(f.Restoring) {
		if (from < p || strings.HasPrefix(from, p)) && (to == "" || p < to) {
			return true
		}
	}
	return f.Loading
}

type passKey struct{}

// WithPass returns a context whose requests are those of a restore, and pass closed ranges. Its writes carry the number
// under which the restore owns its range; 0: it owns none.
func WithPass(ctx context.Context, number uint64) context.Context {
	return context.WithValue(ctx, passKey{}, number)
}

// PassOf returns the number that WithPass has got, and whether ctx derives from it.
func PassOf(ctx context.Context) (number uint64, ok bool) {
	number, ok = ctx.Value(passKey{}).(uint64)
	return number, ok
}
