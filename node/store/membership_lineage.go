package store

import (
	"encoding/base64"
	"fmt"
)

// The lineage file is text (text_file.go). Package node/internal/lineage decides what it holds. It is only evidence, so a
// store also opens without it.
const (
	lineageFile   = "HISTORY"
	lineageFormat = "kring-history 1"
)

// Lineage implements Store.
func (m *membership) Lineage() ([]byte, error) {
	b, found, err := readText(m.fs, m.dir, lineageFile)
	if err != nil || !found {
		return nil, err
	}
	values, err := decodeText(b, lineageFormat, "history")
	if err != nil {
		return nil, fmt.Errorf("store: read %s: %w", m.fs.PathJoin(m.dir, lineageFile), err)
	}
	return base64.StdEncoding.DecodeString(values[0])
}

// KeepLineage implements Store.
func (m *membership) KeepLineage(b []byte) error {
	field := textField{"history", base64.StdEncoding.EncodeToString(b)}
	return writeText(m.fs, m.dir, lineageFile, encodeText(lineageFormat, field))
}

// LogEnds implements Store.
func (d *diskStore) LogEnds() (found, now uint64) { return d.logEndAtOpen, d.logEnd() }

func (d *diskStore) logEnd() uint64 {
	head := d.log.DurablePoint()
	return head.Segment<<32 | uint64(head.Offset)
}
