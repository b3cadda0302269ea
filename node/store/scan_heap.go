package store

import (
	"bytes"
	"encoding/binary"
	"math"
)

// scanHeap orders the sources that have a key left by that key. It compares abbreviated keys, as Pebble's batches do,
// and reads the keys themselves only if those are equal.
type scanHeap struct {
	heads   []scanHead
	sources []scanSource
	shared  []byte // a prefix of all keys of the first fill; abbreviations begin after it
	reverse bool
}

type scanHead struct {
	abbreviation uint64
	source       int // index in sources
}

func (h *scanHeap) init(sources []scanSource, reverse bool) {
	*h = scanHeap{heads: make([]scanHead, 0, len(sources)), sources: sources, reverse: reverse}
	for i := range sources {
		keys := sources[i].keys
		if len(keys) == 0 {
			continue
		}
		if len(h.heads) == 0 {
			h.shared = keys[0].key()
		}
		for !bytes.HasPrefix(keys[0].key(), h.shared) || !bytes.HasPrefix(keys[len(keys)-1].key(), h.shared) {
			h.shared = h.shared[:len(h.shared)-1]
		}
		h.heads = append(h.heads, scanHead{source: i})
	}
	for i := range h.heads {
		h.heads[i].abbreviation = h.abbreviate(sources[h.heads[i].source].head().key())
	}
	for i := len(h.heads)/2 - 1; i >= 0; i-- {
		h.siftDown(i)
	}
}

// abbreviate returns a number that is never larger for an earlier key of the scan.
func (h *scanHeap) abbreviate(key []byte) uint64 {
	rest, ok := bytes.CutPrefix(key, h.shared)
	if !ok { // The key comes from a later fill, and so follows all keys with the prefix.
		return math.MaxUint64
	}
	var padded [8]byte
	copy(padded[:], rest)
	if h.reverse {
		return ^binary.BigEndian.Uint64(padded[:])
	}
	return binary.BigEndian.Uint64(padded[:])
}

func (h *scanHeap) isEmpty() bool { return len(h.heads) == 0 }

// first returns the source with the next key.
func (h *scanHeap) first() *scanSource { return &h.sources[h.heads[0].source] }

// fixFirst restores the order after the first source has advanced. It drops a source without keys.
func (h *scanHeap) fixFirst() {
	if src := h.first(); src.pos < len(src.keys) {
		h.heads[0].abbreviation = h.abbreviate(src.head().key())
	} else {
		last := len(h.heads) - 1
		h.heads[0], h.heads = h.heads[last], h.heads[:last]
	}
	if !h.isEmpty() {
		h.siftDown(0)
	}
}

func (h *scanHeap) siftDown(i int) {
	heads, moved := h.heads, h.heads[i]
	for child := 2*i + 1; child < len(heads); i, child = child, 2*child+1 {
		if child+1 < len(heads) {
			right := 0 // This form compiles without a branch, which the processor would mispredict half of the time.
			if h.precedes(heads[child+1], heads[child]) {
				right = 1
			}
			child += right
		}
		if h.precedes(moved, heads[child]) {
			break
		}
		heads[i] = heads[child]
	}
	heads[i] = moved
}

func (h *scanHeap) precedes(a, b scanHead) bool {
	if a.abbreviation == b.abbreviation {
		return h.keyPrecedes(a.source, b.source)
	}
	return a.abbreviation < b.abbreviation
}

func (h *scanHeap) keyPrecedes(a, b int) bool {
	return bytes.Compare(h.sources[a].head().key(), h.sources[b].head().key()) < 0 != h.reverse
}
