package txn

import (
	"hash/crc32"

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
