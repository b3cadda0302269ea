package store

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	iofs "io/fs"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kringdb/kring/node/store/internal/diskio"
)

// tableError is damage in one of Pebble's tables.
type tableError struct {
	path string
	error
}

func (e *tableError) Unwrap() error { return e.error }

// tableOf returns the number of the table that a read has failed in.
func tableOf(err error) (number uint64, ok bool) {
	var path string
	var table *tableError
	var failed *iofs.PathError
	switch info := pebble.ExtractDataCorruptionInfo(err); {
	case errors.As(err, &table):
		path = table.path
	case info != nil:
		path = info.Path
	case errors.As(err, &failed) && failed.Op == "read":
		path = failed.Path
	}
	digits, ok := strings.CutSuffix(filepath.Base(path), tableSuffix)
	number, err = strconv.ParseUint(digits, 10, 64)
	return number, ok && err == nil
}

// tableFile reports a table that was cut as damaged. Pebble would return only io.EOF.
type tableFile struct {
	vfs.File
	path string
}

func (f tableFile) ReadAt(b []byte, offset int64) (int, error) {
	n, err := f.File.ReadAt(b, offset)
	if n < len(b) && (err == nil || errors.Is(err, io.EOF)) {
		err = &tableError{f.path, diskio.CorruptAt(f.path, offset, "the table ends within a block")}
	}
	return n, err
}

// span is a range of Pebble's keys. to is not included.
type span struct{ from, to []byte }

func (s span) empty() bool { return bytes.Compare(s.from, s.to) >= 0 }
func (s span) has(key []byte) bool {
	return bytes.Compare(s.from, key) <= 0 && bytes.Compare(key, s.to) < 0
}

// within returns the part of s that other has, too.
func (s span) within(other span) span {
	if bytes.Compare(other.from, s.from) > 0 {
		s.from = other.from
	}
	if bytes.Compare(other.to, s.to) < 0 {
		s.to = other.to
	}
	return s
}

func spanOf(prefix []byte) span { return span{prefix, prefixEnd(prefix)} }

// successor returns the first key after key.
func successor(key []byte) []byte { return append(bytes.Clone(key), 0) }

// mergeSpans joins spans that overlap or touch.
func mergeSpans(spans []span) (merged []span) {
	slices.SortFunc(spans, func(a, b span) int { return bytes.Compare(a.from, b.from) })
	for _, s := range spans {
		switch last := len(merged) - 1; {
		case last < 0 || bytes.Compare(s.from, merged[last].to) > 0:
			merged = append(merged, s)
		case bytes.Compare(s.to, merged[last].to) > 0:
			merged[last].to = s.to
		}
	}
	return merged
}

// tableCheck reads the file of a table itself. Pebble would answer from its block cache, and would skip filters and old
// records.
type tableCheck struct {
	disk   *disk
	number uint64
	pace   func(bytes int) error
}

func (c tableCheck) path() string {
	return c.disk.options.FS.PathJoin(c.disk.dataDir(), fmt.Sprintf("%06d%s", c.number, tableSuffix))
}

// parts returns the key ranges for which Pebble uses the file. excised means that a repair has cut other ranges out.
func (c tableCheck) parts() (parts []span, excised bool, err error) {
	levels, err := c.disk.db.SSTables()
	for _, tables := range levels {
		for i := range tables {
			if t := &tables[i]; uint64(t.BackingSSTNum) == c.number {
				part := span{bytes.Clone(t.Smallest.UserKey), successor(t.Largest.UserKey)}
				if t.Largest.IsExclusiveSentinel() {
					part.to = bytes.Clone(t.Largest.UserKey)
				}
				parts, excised = append(parts, part), t.Virtual
			}
		}
	}
	return parts, excised, diskio.DataError(err)
}

// read opens the file for use.
func (c tableCheck) read(use func(*sstable.Reader) error) error {
	file, err := c.disk.options.FS.Open(c.path())
	if err != nil {
		return err
	}
	readable, err := sstable.NewSimpleReadable(pacedFile{File: tableFile{file, c.path()}, pace: c.pace})
	if err != nil {
		return errors.Join(err, file.Close())
	}
	reader, err := sstable.NewReader(context.Background(), readable, c.disk.dataOptions.MakeReaderOptions())
	if err != nil {
		return firstError(err, readable.Close())
	}
	return firstError(use(reader), reader.Close())
}

// validate verifies all checksums of the file.
func (c tableCheck) validate() error { return c.read((*sstable.Reader).ValidateBlockChecksums) }

// badSpans returns the key ranges that Pebble must stop using the file for. The file must have failed validate.
//
// If only blocks of records are damaged, a range reaches from the last readable key before them to the first one after
// them.
func (c tableCheck) badSpans(parts []span, excised bool) (bad []span, err error) {
	err = c.read(func(reader *sstable.Reader) error {
		if err := readCommonBlocks(reader); err != nil {
			return err
		}
		for _, part := range parts {
			s, err := badRecords(reader, part)
			if err != nil {
				return err
			}
			if !s.empty() {
				bad = append(bad, s)
			}
		}
		return nil
	})
	if diskio.Unreadable(err) || err == nil && len(bad) == 0 && !excised {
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
	return firstError(iter.Error(), iter.Close())
}

// badRecords returns the range of badSpans in one part of a table; empty: all its records can be read.
func badRecords(reader *sstable.Reader, part span) (span, error) {
	return findGap(part, func(forward bool, visit func(key []byte)) error {
		iter, err := reader.NewIter(sstable.NoTransforms, part.from, part.to, sstable.AssertNoBlobHandles)
		if err != nil {
			return err
		}
		if forward {
			for kv := iter.SeekGE(part.from, 0); kv != nil; kv = iter.Next() {
				visit(kv.K.UserKey)
			}
		} else {
			for kv := iter.SeekLT(part.to, 0); kv != nil; kv = iter.Prev() {
				visit(kv.K.UserKey)
			}
		}
		return firstError(iter.Error(), iter.Close())
	})
}

// findGap walks through s from both ends, as far as it is readable. The gap includes the last key of each walk, because an
// iterator that ends behind that key may read the damaged block. The gap is empty if all of s is readable.
func findGap(s span, walk func(forward bool, visit func(key []byte)) error) (gap span, err error) {
	gap = span{bytes.Clone(s.from), bytes.Clone(s.to)}
	if err := walk(true, func(key []byte) { gap.from = append(gap.from[:0], key...) }); !diskio.Unreadable(err) {
		return span{}, err
	}
	err = walk(false, func(key []byte) { gap.to = append(append(gap.to[:0], key...), 0) })
	if err != nil && !diskio.Unreadable(err) {
		return span{}, err
	}
	if err == nil || gap.empty() { // the damaged block lies at the end of s, where only a forward walk reads it
		gap.to = s.to
	}
	return gap, nil
}
