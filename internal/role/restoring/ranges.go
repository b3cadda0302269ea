package restoring

import (
	"encoding/binary"
	"iter"
	"slices"
	"strings"

	"github.com/kringdb/kring/internal/ownkeys"
)

// ring.Fence.Restoring is a list of ranges, sorted by prefix. It is a string, so that fences stay comparable. A range
// is two bytes with the flags and the length of its prefix, the prefix, and any owner in 8 bytes, all big-endian.
const (
	headerBytes, ownerBytes = 2, 8
	ownedFlag, openFlag     = 1 << 15, 1 << 14 // from clusterlevel.RestoreOwners on

	// MaxBytes limits the list, which every node keeps in a small file. The longest key fits.
	MaxBytes = 8 << 10
	// MaxKeptClosed limits the ranges that one restore leaves closed, so that a token cannot use up the list.
	MaxKeptClosed = 8
)

// Range is the range of an unfinished restore.
type Range struct {
	Prefix string
	Owner  uint64 // the number of the fence that its run has set; 0: no run has claimed it
	Open   bool   // clients may use its keys
}

func (r Range) contains(key []byte) bool {
	isOwnKey := string(key) >= ownkeys.RangeStart && string(key) < ownkeys.RangeEnd
	return !isOwnKey && len(key) >= len(r.Prefix) && string(key[:len(r.Prefix)]) == r.Prefix
}

// Overlap reports whether a key can begin with both prefixes.
func Overlap(a, b string) bool { return strings.HasPrefix(a, b) || strings.HasPrefix(b, a) }

// Ranges returns the ranges in a list. The iteration stops at damaged bytes.
func Ranges(list string) iter.Seq[Range] {
	return func(yield func(Range) bool) {
		for rest := list; len(rest) >= headerBytes; {
			header := int(rest[0])<<8 | int(rest[1])
			prefixEnd := headerBytes + header&^(ownedFlag|openFlag)
			end := prefixEnd
			if header&ownedFlag != 0 {
				end += ownerBytes
			}
			if end > len(rest) {
				return
			}
			r := Range{Prefix: rest[headerBytes:prefixEnd], Open: header&openFlag != 0}
			for i := prefixEnd; i < end; i++ {
				r.Owner = r.Owner<<8 | uint64(rest[i])
			}
			if !yield(r) {
				return
			}
			rest = rest[end:]
		}
	}
}

// Prefixes returns the prefixes of the closed ranges in a list.
func Prefixes(list string) iter.Seq[string] {
	return func(yield func(string) bool) {
		for r := range Ranges(list) {
			if !r.Open && !yield(r.Prefix) {
				return
			}
		}
	}
}

// Find returns the range with exactly this prefix. If the list lacks it, the result is open and has no owner.
func Find(list, prefix string) Range {
	for r := range Ranges(list) {
		if r.Prefix == prefix {
			return r
		}
	}
	return Range{Prefix: prefix, Open: true}
}

// Set returns a list in which Find finds this range.
func Set(list string, next Range) string {
	all := slices.DeleteFunc(slices.Collect(Ranges(list)), func(r Range) bool { return r.Prefix == next.Prefix })
	if !next.Open || next.Owner != 0 {
		all = append(all, next)
	}
	slices.SortFunc(all, func(a, b Range) int { return strings.Compare(a.Prefix, b.Prefix) })
	var b []byte
	for _, r := range all {
		header := uint16(len(r.Prefix))
		if r.Open {
			header |= openFlag
		}
		if r.Owner != 0 {
			header |= ownedFlag
		}
		b = append(binary.BigEndian.AppendUint16(b, header), r.Prefix...)
		if r.Owner != 0 {
			b = binary.BigEndian.AppendUint64(b, r.Owner)
		}
	}
	return string(b)
}

// ClosedIn returns a list of the ranges that any of some lists closes, without their owners.
func ClosedIn(lists ...string) (closed string) {
	for _, list := range lists {
		for prefix := range Prefixes(list) {
			closed = Set(closed, Range{Prefix: prefix})
		}
	}
	return closed
}
