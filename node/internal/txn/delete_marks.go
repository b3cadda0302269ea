package txn

import (
	"hash/crc32"

	"github.com/kringdb/kring/internal/knob"
	"github.com/kringdb/kring/node/internal/entry"
)

// DeleteMarks prove that a key has stayed absent (rule 13). An absent key has no version. So a second read alone would miss
// that the key was created and deleted in between.
//
// Each mark is at least the last entry that has deleted a key of its slot. Keys share slots by their hash, so a proof can
// fail needlessly. The marks are only in the primary's memory.
type DeleteMarks [256]uint64

// NewDeleteMarks returns marks that know nothing about the entries up to applied. The caller must Note all later entries.
func NewDeleteMarks(applied uint64) *DeleteMarks {
	m := new(DeleteMarks)
	for i := range m {
		m[i] = applied
	}
	return m
}

// Note raises the marks of the keys that the newest entry of the log deletes.
func (m *DeleteMarks) Note(e *entry.Entry) {
	if e.Op == entry.OpDelete || e.Op == entry.OpExpire {
		*m.slot(e.Key) = e.Seq
	}
	for i := range e.Parts {
		m.Note(&e.Parts[i])
	}
}

// Of returns an entry after which key was not deleted.
func (m *DeleteMarks) Of(key []byte) uint64 { return *m.slot(key) }

func (m *DeleteMarks) slot(key []byte) *uint64 { return &m[uint8(crc32.ChecksumIEEE(key))] }

// Deletes are DeleteMarks that know the newest deletes by their keys. So a proof fails needlessly only after many deletes.
type Deletes struct {
	olderMarks  *DeleteMarks
	recent      []deletion // a ring once it is full
	oldestIndex int        // position in recent
}

type deletion struct {
	seq  uint64
	hash uint32
}

// maxExactDeletes is how many deletes of a partition are known by their keys.
const maxExactDeletes = 512

// NewDeletes is like NewDeleteMarks.
func NewDeletes(applied uint64) *Deletes { return &Deletes{olderMarks: NewDeleteMarks(applied)} }

// Note records the keys that the newest entry of the log deletes.
func (d *Deletes) Note(e *entry.Entry) {
	if e.Op == entry.OpDelete || e.Op == entry.OpExpire {
		d.add(deletion{e.Seq, crc32.ChecksumIEEE(e.Key)})
	}
	for i := range e.Parts {
		d.Note(&e.Parts[i])
	}
}

func (d *Deletes) add(next deletion) {
	if !knob.Reached("txn.exact-deletes", len(d.recent), maxExactDeletes) {
		d.recent = append(d.recent, next)
		return
	}
	old := d.recent[d.oldestIndex]
	d.olderMarks[uint8(old.hash)] = max(d.olderMarks[uint8(old.hash)], old.seq)
	d.recent[d.oldestIndex], d.oldestIndex = next, (d.oldestIndex+1)%len(d.recent)
}

// Of returns an entry after which key was not deleted.
func (d *Deletes) Of(key []byte) uint64 {
	mark, hash := d.olderMarks.Of(key), crc32.ChecksumIEEE(key)
	for _, deleted := range d.recent {
		if deleted.hash == hash {
			mark = max(mark, deleted.seq)
		}
	}
	return mark
}
