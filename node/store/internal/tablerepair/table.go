package tablerepair

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	iofs "io/fs"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kringdb/kring/node/store/internal/diskio"
	"github.com/kringdb/kring/node/store/internal/keyspan"
)

// Error is damage in one of Pebble's tables.
type Error struct {
	Path string
	Err  error
}

func (e *Error) Error() string { return e.Err.Error() }
func (e *Error) Unwrap() error { return e.Err }

// TableOf returns the number of the table that a read has failed in.
func TableOf(err error) (number uint64, ok bool) {
	var path string
	var table *Error
	var failed *iofs.PathError
	switch info := pebble.ExtractDataCorruptionInfo(err); {
	case errors.As(err, &table):
		path = table.Path
	case info != nil:
		path = info.Path
	case errors.As(err, &failed) && failed.Op == "read":
		path = failed.Path
	}
	digits, ok := strings.CutSuffix(filepath.Base(path), Suffix)
	number, err = strconv.ParseUint(digits, 10, 64)
	return number, ok && err == nil
}

// WrapFile returns a table's file that reports it as damaged if it was cut. Pebble would return only io.EOF.
func WrapFile(file vfs.File, path string) vfs.File { return tableFile{file, path} }

type tableFile struct {
	vfs.File
	path string
}

func (f tableFile) ReadAt(b []byte, offset int64) (int, error) {
	n, err := f.File.ReadAt(b, offset)
	if n < len(b) && (err == nil || errors.Is(err, io.EOF)) {
		err = &Error{f.path, diskio.CorruptAt(f.path, offset, "the table ends within a block")}
	}
	return n, err
}

// Tables are the tables of one Pebble database. Its methods read the files themselves. Pebble would answer from its block cache,
// and would skip filters and old records.
type Tables struct {
	FS        vfs.FS
	Dir       string
	DB        *pebble.DB
	Options   *pebble.Options // the options of DB, with the defaults
	Excisions *Excisions
}

// Suffix ends the name of each table.
const Suffix = ".sst"

// Table is the file of one table.
type Table struct {
	tables Tables
	number uint64
	pace   func(bytes int) error
}

// Table returns a table by its number. Each read of the file calls pace with its length, and fails if that returns an error.
func (t Tables) Table(number uint64, pace func(bytes int) error) Table { return Table{t, number, pace} }

func (t Table) Path() string {
	return t.tables.FS.PathJoin(t.tables.Dir, fmt.Sprintf("%06d%s", t.number, Suffix))
}

// HasLiveDamage reports whether Pebble, which has these levels, still uses a damaged part of the file. The file must have failed Verify.
func (t Table) HasLiveDamage(levels [][]pebble.SSTableInfo) (_ bool, err error) {
	parts, excised := t.liveSpans(levels)
	if excised { // the damaged blocks may be those that a repair has cut out
		parts, err = t.damagedSpans(parts, excised)
	}
	return len(parts) > 0, err
}

// liveSpans returns the key ranges for which Pebble uses the file. excised means that a repair has cut other ranges out.
func (t Table) liveSpans(levels [][]pebble.SSTableInfo) (parts []keyspan.Span, excised bool) {
	for _, tables := range levels {
		for i := range tables {
			if info := &tables[i]; uint64(info.BackingSSTNum) == t.number {
				part := keyspan.Span{From: bytes.Clone(info.Smallest.UserKey), To: keyspan.Successor(info.Largest.UserKey)}
				if info.Largest.IsExclusiveSentinel() {
					part.To = bytes.Clone(info.Largest.UserKey)
				}
				parts, excised = append(parts, part), info.Virtual
			}
		}
	}
	return parts, excised
}

// withReader opens the file for use.
func (t Table) withReader(use func(*sstable.Reader) error) error {
	file, err := t.tables.FS.Open(t.Path())
	if err != nil {
		return err
	}
	readable, err := sstable.NewSimpleReadable(pacedFile{File: tableFile{file, t.Path()}, pace: t.pace})
	if err != nil {
		return errors.Join(err, file.Close())
	}
	reader, err := sstable.NewReader(context.Background(), readable, t.tables.Options.MakeReaderOptions())
	if err != nil {
		return cmp.Or(err, readable.Close())
	}
	return cmp.Or(use(reader), reader.Close())
}

// Verify verifies all checksums of the file.
func (t Table) Verify() error { return t.withReader((*sstable.Reader).ValidateBlockChecksums) }

// damagedSpans returns the key ranges that Pebble must stop using the file for. The file must have failed Verify.
//
// If only blocks of records are damaged, a range reaches from the last readable key before them to the first one after
// them.
func (t Table) damagedSpans(parts []keyspan.Span, excised bool) (bad []keyspan.Span, err error) {
	err = t.withReader(func(reader *sstable.Reader) error {
		if err := readCommonBlocks(reader); err != nil {
			return err
		}
		for _, part := range parts {
			s, err := damagedSpanIn(reader, part)
			if err != nil {
				return err
			}
			if !s.Empty() {
				bad = append(bad, s)
			}
		}
		return nil
	})
	if diskio.IsUnreadable(err) || err == nil && len(bad) == 0 && !excised {
		return parts, nil
	}
	return bad, err
}

// readCommonBlocks reads the blocks that all parts of a table need: indexes, properties, filter and range deletions.
func readCommonBlocks(reader *sstable.Reader) error {
	ctx := context.Background()
	if _, err := reader.Layout(); err != nil {
		return err
	}
	if _, err := reader.ReadPropertiesBlock(ctx, nil); err != nil {
		return err
	}
	deletions, err := reader.NewRawRangeDelIter(ctx, sstable.NoFragmentTransforms, sstable.NoReadEnv)
	if err != nil {
		return err
	}
	if deletions != nil {
		deletions.Close()
	}
	iter, err := reader.NewIter(sstable.NoTransforms, nil, nil, sstable.AssertNoBlobHandles)
	if err != nil {
		return err
	}
	afterAll := []byte{0xff}
	iter.SeekPrefixGE(afterAll, afterAll, 0)
	return cmp.Or(iter.Error(), iter.Close())
}

// damagedSpanIn returns the range of damagedSpans in one part of a table; empty: all its records can be read.
func damagedSpanIn(reader *sstable.Reader, part keyspan.Span) (keyspan.Span, error) {
	return findUnreadableSpan(part, func(forward bool, visit func(key []byte)) error {
		iter, err := reader.NewIter(sstable.NoTransforms, part.From, part.To, sstable.AssertNoBlobHandles)
		if err != nil {
			return err
		}
		if forward {
			for kv := iter.SeekGE(part.From, 0); kv != nil; kv = iter.Next() {
				visit(kv.K.UserKey)
			}
		} else {
			for kv := iter.SeekLT(part.To, 0); kv != nil; kv = iter.Prev() {
				visit(kv.K.UserKey)
			}
		}
		return cmp.Or(iter.Error(), iter.Close())
	})
}

// findUnreadableSpan walks through s from both ends, as far as it is readable. The gap includes the last key of each walk, because an
// iterator that ends behind that key may read the damaged block. The gap is empty if all of s is readable.
func findUnreadableSpan(s keyspan.Span, walk func(forward bool, visit func(key []byte)) error) (gap keyspan.Span, err error) {
	gap = keyspan.Span{From: bytes.Clone(s.From), To: bytes.Clone(s.To)}
	if err := walk(true, func(key []byte) { gap.From = append(gap.From[:0], key...) }); !diskio.IsUnreadable(err) {
		return keyspan.Span{}, err
	}
	err = walk(false, func(key []byte) { gap.To = append(append(gap.To[:0], key...), 0) })
	if err != nil && !diskio.IsUnreadable(err) {
		return keyspan.Span{}, err
	}
	if err == nil || gap.Empty() { // the damaged block lies at the end of s, where only a forward walk reads it
		gap.To = s.To
	}
	return gap, nil
}

type pacedFile struct {
	vfs.File
	pace func(bytes int) error
}

func (f pacedFile) ReadAt(b []byte, offset int64) (int, error) {
	if err := f.pace(len(b)); err != nil {
		return 0, err
	}
	return f.File.ReadAt(b, offset)
}
