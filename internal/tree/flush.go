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
		t.Name, t.owner = NewName(key), ""
	}
	if t.Name != "" && t.owner != key {
		t.owner, t.AnchorStamp = key, stamp
		writes = append(writes, Write{Key: t.Name.AnchorKey(), Value: Anchor{Stamp: stamp, Key: key}.Encode()})
	}
	writes = t.flushBelow(t.root, stamp, writes)
	for _, number := range t.freed {
		writes = append(writes, Write{Key: t.Name.PageKey(number), Delete: true})
	}
	for _, number := range t.dropped {
		writes = append(writes, Write{Key: t.Name.MarkKey(number)})
	}
	writes = append(writes, t.marks...)
	t.freed, t.dropped, t.marks, t.changedBytes, t.unstaged = nil, nil, nil, 0, 0
	return t.Encode(), writes
}

// LeavesGarbage reports whether the next Flush leaves pages for a sweeper.
func (t *Tree) LeavesGarbage() bool { return len(t.dropped) > 0 }

func (t *Tree) flushBelow(n *node, stamp uint64, writes []Write) []Write {
	const headerBytes = 16
	for i := range n.kids {
		r := &n.kids[i]
		if r.changed == nil {
			continue
		}
		writes = t.flushBelow(r.changed, stamp, writes)
		if r.number == 0 {
			t.last++
			r.number = t.last
		}
		value := r.changed.append(binary.BigEndian.AppendUint64(make([]byte, 0, headerBytes+r.changed.size), stamp))
		writes = append(writes, Write{Key: t.Name.PageKey(r.number), Value: value})
		r.stamp, r.changed = stamp, nil
	}
	return writes
}
