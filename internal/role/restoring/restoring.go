// Package restoring has the rules for the ranges of keys that are closed to clients while a restore, or the first load
// of a standby, fills them. A client would otherwise take a key that has not arrived for absent, and its write would
// keep the saved value out.
//
// The fence in the partition map names the closed ranges, and nodes refuse the reads, writes and listings that touch
// them. The gateways' own keys (package ownkeys) always stay open.
package restoring

import (
	"context"
	"encoding/binary"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/kringdb/kring/internal/ownkeys"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

// ErrClosed is the answer to a request that touches a closed range. It names no prefix, which may be confidential.
var ErrClosed = kverr.Retry(kverr.Unavailable, time.Second,
	"these keys are closed until their restore is complete: see 'kring status'")

const (
	// MaxBytes limits ring.Fence.Restoring, which every node keeps in a small file. The longest key fits.
	MaxBytes    = 8 << 10
	lengthBytes = 2
)

// Prefixes returns the prefixes in ring.Fence.Restoring. That list is a string, so that fences stay comparable: each
// prefix follows its length. The iteration stops at damaged bytes.
func Prefixes(list string) iter.Seq[string] {
	return func(yield func(string) bool) {
		for rest := list; len(rest) >= lengthBytes; {
			end := lengthBytes + int(rest[0])<<8 + int(rest[1])
			if end > len(rest) || !yield(rest[lengthBytes:end]) {
				return
			}
			rest = rest[end:]
		}
	}
}

// Has reports whether a list has exactly this prefix.
func Has(list, prefix string) bool { return slices.Contains(slices.Collect(Prefixes(list)), prefix) }

// Set returns a list that has the prefix if closed is set, and otherwise lacks it.
func Set(list, prefix string, closed bool) string {
	all := slices.DeleteFunc(slices.Collect(Prefixes(list)), func(p string) bool { return p == prefix })
	if closed {
		all = append(all, prefix)
	}
	slices.Sort(all)
	var b []byte
	for _, p := range all {
		b = append(binary.BigEndian.AppendUint16(b, uint16(len(p))), p...)
	}
	return string(b)
}

// ClosesAny reports whether a fence closes any keys.
func ClosesAny(f ring.Fence) bool { return f.Loading || f.Restoring != "" }

// ClosesAll reports whether a fence closes all keys of users.
func ClosesAll(f ring.Fence) bool { return f.Loading || Has(f.Restoring, "") }

// ClosesKey reports whether a fence closes a key.
func ClosesKey(f ring.Fence, key []byte) bool {
	if string(key) >= ownkeys.RangeStart && string(key) < ownkeys.RangeEnd {
		return false
	}
	for p := range Prefixes(f.Restoring) {
		if len(key) >= len(p) && string(key[:len(p)]) == p {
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

// WithPass returns a context whose requests are those of a restore, and pass closed ranges.
func WithPass(ctx context.Context) context.Context { return context.WithValue(ctx, passKey{}, true) }

// HasPass reports whether ctx derives from WithPass.
func HasPass(ctx context.Context) bool { return ctx.Value(passKey{}) != nil }
