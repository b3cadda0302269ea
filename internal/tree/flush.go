package tree

import (
	"encoding/binary"
	"math/rand/v2"
)

// Write is a change of a stored key besides the head. None of these keys may expire.
type Write struct {
	Key       string
	Value     []byte
	Delete    bool
	IfVersion uint64 // the version that the key must have; 0: any
}

// Flush returns the head for key, and the other writes that store the tree's changes. All must commit in one transaction, on the
// condition that the head that was read is unchanged. There is at most one write more than the host was charged for: the anchor.
// Afterwards, the tree reads what was written.
func (t *Tree) Flush(key string) (head []byte, writes []Write) {
	stamp := rand.Uint64() | 1
	if t.Name == "" && t.root.height > 0 {
		t.Name, t.ownerKey = NewName(key), ""
	}
	if t.Name != "" && t.ownerKey != key {
		t.ownerKey, t.AnchorStamp = key, stamp
		writes = append(writes, Write{Key: t.Name.AnchorKey(), Value: Anchor{Stamp: stamp, Key: key}.Encode()})
	}
	writes = t.flushBelow(t.root, stamp, writes)
	for _, number := range t.freedPages {
		writes = append(writes, Write{Key: t.Name.PageKey(number), Delete: true})
	}
	for _, number := range t.droppedSubtrees {
		writes = append(writes, Write{Key: t.Name.GarbageMarkKey(number)})
	}
	writes = append(writes, t.stagingMarks...)
	t.freedPages, t.droppedSubtrees, t.stagingMarks, t.dirtyBytes, t.unstagedBytes = nil, nil, nil, 0, 0
	return t.Encode(), writes
}

// LeavesGarbage reports whether the next Flush leaves pages for a sweeper.
func (t *Tree) LeavesGarbage() bool { return len(t.droppedSubtrees) > 0 }

func (t *Tree) flushBelow(n *node, stamp uint64, writes []Write) []Write {
	const headerBytes = 16
	for i := range n.children {
		r := &n.children[i]
		if r.dirty == nil {
			continue
		}
		writes = t.flushBelow(r.dirty, stamp, writes)
		if r.pageNumber == 0 {
			t.lastPageNumber++
			r.pageNumber = t.lastPageNumber
		}
		value := r.dirty.appendEncoded(binary.BigEndian.AppendUint64(make([]byte, 0, headerBytes+r.dirty.size), stamp))
		writes = append(writes, Write{Key: t.Name.PageKey(r.pageNumber), Value: value})
		r.stamp, r.dirty = stamp, nil
	}
	return writes
}
