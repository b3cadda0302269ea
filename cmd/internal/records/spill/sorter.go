// Package spill keeps data that may exceed the memory in temporary files, and sorts it there.
package spill

import (
	"bufio"
	"cmp"
	"encoding/binary"
	"errors"
	"io"
	"slices"
	"strings"

	"github.com/kringdb/kring/internal/tree"
)

const (
	// DefaultMemory lets three sorters and the garbage collector stay far below 256 MiB.
	DefaultMemory     = 12 << 20
	itemOverheadBytes = 64 // two string headers, the slice's spare room, and the rounding of allocations
	maxMergeFanIn     = 16 // runs at once; each holds a buffer and one item
	bufferBytes       = 64 << 10
)

// Sorter sorts items by their keys. Items with equal keys keep their order. The zero value is ready, and the caller must close it.
type Sorter struct {
	MaxMemoryBytes int // bytes of items before they go to a file; 0: DefaultMemory

	items []tree.Item
	bytes int
	runs  runFile
}

// Add adds an item.
func (s *Sorter) Add(item tree.Item) error {
	s.items, s.bytes = append(s.items, item), s.bytes+len(item.Key)+len(item.Value)+itemOverheadBytes
	if s.bytes < cmp.Or(s.MaxMemoryBytes, DefaultMemory) {
		return nil
	}
	return s.runs.write(s.drainMemory)
}

// Drain passes all items to take, in order, until take returns an error. Afterwards, the sorter can only be closed.
func (s *Sorter) Drain(take func(tree.Item) error) error {
	if s.runs.file == nil {
		return s.drainMemory(take)
	}
	if err := s.runs.write(s.drainMemory); err != nil {
		return err
	}
	s.items = nil
	for len(s.runs.sections) > maxMergeFanIn {
		var longer runFile
		for some := range slices.Chunk(s.runs.sections, maxMergeFanIn) {
			if err := longer.write(func(take func(tree.Item) error) error { return merge(some, take) }); err != nil {
				return errors.Join(err, longer.file.Close())
			}
		}
		err := s.runs.file.Close()
		s.runs = longer
		if err != nil {
			return err
		}
	}
	return merge(s.runs.sections, take)
}

// Close removes the sorter's file.
func (s *Sorter) Close() error { return s.runs.file.Close() }

func (s *Sorter) drainMemory(take func(tree.Item) error) error {
	// Sorting positions is stable, and faster than a stable sort of the items.
	order := make([]int32, len(s.items))
	for i := range order {
		order[i] = int32(i)
	}
	slices.SortFunc(order, func(a, b int32) int { return cmp.Or(strings.Compare(s.items[a].Key, s.items[b].Key), int(a-b)) })
	for _, i := range order {
		if err := take(s.items[i]); err != nil {
			return err
		}
	}
	clear(s.items)
	s.items, s.bytes = s.items[:0], 0
	return nil
}

// runFile is a file with sorted sequences of items. A key and a value each follow their length.
type runFile struct {
	file     *File
	sections []*io.SectionReader
	size     int64
}

// write appends a run with the items that drain passes on.
func (r *runFile) write(drain func(take func(tree.Item) error) error) (err error) {
	if r.file == nil {
		if r.file, err = Create(); err != nil {
			return err
		}
	}
	to, begin := bufio.NewWriterSize(r.file, bufferBytes), r.size
	err = drain(func(item tree.Item) error {
		text := to.AvailableBuffer()
		text = append(binary.AppendUvarint(text, uint64(len(item.Key))), item.Key...)
		text = append(binary.AppendUvarint(text, uint64(len(item.Value))), item.Value...)
		r.size += int64(len(text))
		_, err := to.Write(text)
		return ExplainError(err)
	})
	if err != nil {
		return err
	}
	r.sections = append(r.sections, io.NewSectionReader(r.file, begin, r.size-begin))
	// Only a sync reports a failed write-back. Without it, a later read could return zeros in place of the items.
	return ExplainError(errors.Join(to.Flush(), r.file.Sync()))
}

// runReader is a run that is being read, with its lowest remaining item.
type runReader struct {
	source *bufio.Reader
	item   tree.Item
}

// advance reads the next item, and reports whether there is one.
func (r *runReader) advance() (more bool, err error) {
	if _, err := r.source.Peek(1); errors.Is(err, io.EOF) {
		return false, nil
	}
	if r.item.Key, err = r.readString(); err == nil {
		r.item.Value, err = r.readString()
	}
	return err == nil, err
}

func (r *runReader) readString() (string, error) {
	size, err := binary.ReadUvarint(r.source)
	if err != nil {
		return "", err
	}
	text := make([]byte, size)
	_, err = io.ReadFull(r.source, text)
	return string(text), err
}

// merge passes on the items of a few runs. Among equal keys, the earlier run goes first.
func merge(sections []*io.SectionReader, take func(tree.Item) error) error {
	var open []*runReader
	for _, section := range sections {
		r := &runReader{source: bufio.NewReaderSize(section, bufferBytes)}
		more, err := r.advance()
		if err != nil {
			return err
		}
		if more {
			open = append(open, r)
		}
	}
	for len(open) > 0 {
		lowest := 0
		for i, r := range open {
			if r.item.Key < open[lowest].item.Key {
				lowest = i
			}
		}
		if err := take(open[lowest].item); err != nil {
			return err
		}
		more, err := open[lowest].advance()
		if err != nil {
			return err
		}
		if !more {
			open = slices.Delete(open, lowest, lowest+1)
		}
	}
	return nil
}
