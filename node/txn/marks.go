package txn

import (
	"hash/crc32"

	"github.com/kringdb/kring/internal/knob"
	"github.com/kringdb/kring/node/entry"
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
	older  *DeleteMarks
	newest []deletion // a ring once it is full
	oldest int        // position in newest
}

type deletion struct {
	seq  uint64
	hash uint32
}

// exactDeletes is how many deletes of a partition are known by their keys.
const exactDeletes = 512

// NewDeletes is like NewDeleteMarks.
func NewDeletes(applied uint64) *Deletes { return &Deletes{older: NewDeleteMarks(applied)} }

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
	if !knob.Reached("txn.exact-deletes", len(d.newest), exactDeletes) {
		d.newest = append(d.newest, next)
		return
	}
	old := d.newest[d.oldest]
	d.older[uint8(old.hash)] = max(d.older[uint8(old.hash)], old.seq)
	d.newest[d.oldest], d.oldest = next, (d.oldest+1)%len(d.newest)
}

// Of returns an entry after which key was not deleted.
func (d *Deletes) Of(key []byte) uint64 {
	mark, hash := d.older.Of(key), crc32.ChecksumIEEE(key)
	for _, deleted := range d.newest {
		if deleted.hash == hash {
			mark = max(mark, deleted.seq)
		}
	}
	return mark
}
