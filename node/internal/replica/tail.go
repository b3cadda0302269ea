package replica

import (
	"hash/maphash"

	"github.com/kringdb/kring/node/internal/entry"
)

// tailIndex finds a key's newest entry in a tail that is too long for a scan. It is built on first use and holds only
// hashes of keys. If two keys share a hash, the tail is scanned after all.
type tailIndex struct {
	seqByKeyHash map[uint64]uint64
	baseSeq      uint64 // entries above this one were added
	indexedSeq   uint64 // entries up to here were added
}

const maxUnindexedTail = 64 // up to this length, a tail is scanned

var tailSeed = maphash.MakeSeed()

// findInTail returns the newest change of key in memory; nil if there is none.
func (p *partition) findInTail(key []byte) *entry.Entry {
	n := p.tail.len()
	if n <= maxUnindexedTail {
		return p.scanTail(key)
	}
	x := &p.tailIndex
	if x.seqByKeyHash == nil || p.lastSeq-x.baseSeq > 4*uint64(n) {
		*x = tailIndex{seqByKeyHash: make(map[uint64]uint64, n), baseSeq: p.tailBase}
	}
	for seq := max(x.indexedSeq, p.tailBase) + 1; seq <= p.lastSeq; seq++ {
		e := p.tail.at(int(seq - p.tailBase - 1)).entry
		x.seqByKeyHash[maphash.Bytes(tailSeed, e.Key)] = seq
		for i := range e.Parts {
			x.seqByKeyHash[maphash.Bytes(tailSeed, e.Parts[i].Key)] = seq
		}
	}
	x.indexedSeq = p.lastSeq
	seq, ok := x.seqByKeyHash[maphash.Bytes(tailSeed, key)]
	if !ok || seq <= p.tailBase {
		return nil
	}
	if e := p.tail.at(int(seq - p.tailBase - 1)).changeOf(key); e != nil {
		return e
	}
	return p.scanTail(key)
}

func (p *partition) scanTail(key []byte) *entry.Entry {
	for i := p.tail.len() - 1; i >= 0; i-- {
		if e := p.tail.at(i).changeOf(key); e != nil {
			return e
		}
	}
	return nil
}

const maxUnindexedParts = 16 // up to this number, the parts of an entry are scanned

// changeOf is Entry.ChangeOf. It indexes the parts of a large transaction on first use. Otherwise a transaction would compare
// each of its keys with each key of the one before it.
func (t *tailEntry) changeOf(key []byte) *entry.Entry {
	parts := t.entry.Parts
	if len(parts) <= maxUnindexedParts {
		return t.entry.ChangeOf(key)
	}
	if t.parts == nil {
		t.parts = make(map[string]*entry.Entry, len(parts))
		for i := range parts {
			t.parts[string(parts[i].Key)] = &parts[i]
		}
	}
	return t.parts[string(key)]
}
