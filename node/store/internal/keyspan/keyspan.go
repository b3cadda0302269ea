// Package keyspan has ranges of keys in Pebble.
package keyspan

import (
	"bytes"
	"slices"
)

// Span is a range of Pebble's keys. To is not included.
type Span struct{ From, To []byte }

func (s Span) Empty() bool { return bytes.Compare(s.From, s.To) >= 0 }

func (s Span) Has(key []byte) bool {
	return bytes.Compare(s.From, key) <= 0 && bytes.Compare(key, s.To) < 0
}

// Intersect returns the part of s that other has, too.
func (s Span) Intersect(other Span) Span {
	if bytes.Compare(other.From, s.From) > 0 {
		s.From = other.From
	}
	if bytes.Compare(other.To, s.To) < 0 {
		s.To = other.To
	}
	return s
}

// Successor returns the first key after key.
func Successor(key []byte) []byte { return append(bytes.Clone(key), 0) }

// Merge joins spans that overlap or touch.
func Merge(spans []Span) (merged []Span) {
	slices.SortFunc(spans, func(a, b Span) int { return bytes.Compare(a.From, b.From) })
	for _, s := range spans {
		switch last := len(merged) - 1; {
		case last < 0 || bytes.Compare(s.From, merged[last].To) > 0:
			merged = append(merged, s)
		case bytes.Compare(s.To, merged[last].To) > 0:
			merged[last].To = s.To
		}
	}
	return merged
}

// Depth returns the most spans that have one key in common.
func Depth(spans []Span) (depth int) {
	starts, ends := make([][]byte, len(spans)), make([][]byte, len(spans))
	for i, s := range spans {
		starts[i], ends[i] = s.From, s.To
	}
	slices.SortFunc(starts, bytes.Compare)
	slices.SortFunc(ends, bytes.Compare)
	ended := 0
	for i, start := range starts {
		for ended < len(ends) && bytes.Compare(ends[ended], start) <= 0 {
			ended++
		}
		depth = max(depth, i+1-ended)
	}
	return depth
}
