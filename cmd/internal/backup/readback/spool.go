package readback

import (
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"os"
	"slices"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/kringdb/kring/cmd/internal/backup/archive"
	"github.com/kringdb/kring/cmd/internal/backup/crypt"
	"github.com/kringdb/kring/internal/knob"
)

const (
	spoolBytes     = 16 << 20 // the limit for changes in memory
	spoolItemBytes = 100      // about the bytes of a change in memory, without its record
	spoolPageBytes = 256 << 10
	spoolFanIn     = 8 // files of one level that are merged into one of the next level
)

// spool sorts the changes of any number of segments by partition and key, and keeps the last one of each key. Beyond a limit,
// it uses temporary files, so its memory does not depend on that number. After the last add, it is safe for concurrent reads.
type spool struct {
	maxMemoryBytes int
	publicKeys     crypt.PublicKeys
	unpack         archive.Unpacker

	pending []map[string][]byte // encoded records, by partition and key
	bytes   int
	files   []*spoolFile // oldest first
}

// spoolFile has pages that are sorted by partition and key. It has no name, so a killed process leaves nothing behind.
type spoolFile struct {
	*os.File
	level int
	pages map[int][]*archive.Page // keyed by partition
	size  int64
}

// newSpool returns a spool for the changes after a backup. If that is encrypted, so are the files, to a key that only this
// process has.
func newSpool(base *archive.Manifest, limit int) (s *spool, err error) {
	s = &spool{maxMemoryBytes: limit, unpack: archive.Decompress, pending: make([]map[string][]byte, len(base.Partitions))}
	if base.Encrypted() {
		var secret crypt.SecretKeys
		s.publicKeys, secret, err = crypt.NewKeys()
		s.unpack = base.Unpacker(secret)
	}
	return s, err
}

func (s *spool) close() (err error) {
	for _, f := range s.files {
		err = errors.Join(err, f.Close())
	}
	return err
}

// add adds a change that is later than all earlier ones of its key.
func (s *spool) add(partition uint32, rec *record) error {
	b, err := rec.MarshalVT()
	if err != nil {
		return err
	}
	if s.pending[partition] == nil {
		s.pending[partition] = make(map[string][]byte)
	}
	old, replaces := s.pending[partition][string(rec.Key)]
	s.pending[partition][string(rec.Key)], s.bytes = b, s.bytes+len(b)-len(old)
	if !replaces {
		s.bytes += len(rec.Key) + spoolItemBytes
	}
	if !knob.Reached("restore.spool-bytes", s.bytes, s.maxMemoryBytes) {
		return nil
	}
	return s.flush()
}

// flush moves the changes from memory into a file.
func (s *spool) flush() error {
	err := s.addFile(0, func(partition int, add func(key, encoded []byte) error) error {
		changes := s.pending[partition]
		for _, key := range slices.Sorted(maps.Keys(changes)) {
			if err := add([]byte(key), changes[key]); err != nil {
				return err
			}
		}
		return nil
	})
	clear(s.pending)
	s.bytes = 0
	for err == nil && len(s.files) >= spoolFanIn && s.files[len(s.files)-spoolFanIn].level == s.files[len(s.files)-1].level {
		err = s.mergeLast()
	}
	if err != nil {
		return fmt.Errorf("cannot sort the changes in a temporary file (TMPDIR selects another directory): %w", err)
	}
	return nil
}

// mergeLast replaces the newest spoolFanIn files by one.
func (s *spool) mergeLast() error {
	first := len(s.files) - spoolFanIn
	old := slices.Clone(s.files[first:])
	err := s.addFile(old[0].level+1, func(partition int, add func(key, encoded []byte) error) error {
		return s.changesIn(old, partition, nil).each(func(rec *record) error {
			b, err := rec.MarshalVT()
			if err != nil {
				return err
			}
			return add(slices.Clone(rec.Key), b)
		})
	})
	s.files = slices.Delete(s.files, first, first+spoolFanIn)
	for _, f := range old {
		err = errors.Join(err, f.Close())
	}
	return err
}

// addFile writes a file. fill adds the records of one partition, in order.
func (s *spool) addFile(level int, fill func(partition int, add func(key, encoded []byte) error) error) error {
	file, err := os.CreateTemp("", "kring-restore-")
	if err != nil {
		return err
	}
	f := &spoolFile{File: file, level: level, pages: make(map[int][]*archive.Page)}
	s.files = append(s.files, f)
	if err := os.Remove(f.Name()); err != nil {
		return err
	}
	var data []byte
	for partition := range s.pending {
		var p archive.Page
		err := fill(partition, func(key, encoded []byte) (err error) {
			if p.Records == 0 {
				p.First, data = key, data[:0]
			}
			data = protowire.AppendBytes(protowire.AppendTag(data, 1, protowire.BytesType), encoded)
			p.Last, p.Records = key, p.Records+1
			if knob.Reached("restore.spool-page", len(data), spoolPageBytes) {
				p, err = archive.Page{}, f.addPage(partition, p, data, s.publicKeys)
			}
			return err
		})
		if err == nil && p.Records > 0 {
			err = f.addPage(partition, p, data, s.publicKeys)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (f *spoolFile) addPage(partition int, p archive.Page, data []byte, keys crypt.PublicKeys) error {
	data, err := archive.Pack(data, keys)
	if err != nil {
		return err
	}
	p.File, p.Offset, p.Bytes, p.CRC = f.Name(), f.size, int64(len(data)), crc32.Checksum(data, archive.Castagnoli)
	f.pages[partition], f.size = append(f.pages[partition], &p), f.size+p.Bytes
	_, err = f.Write(data)
	return err
}

// changes returns the last change of each key with a prefix in a partition.
func (s *spool) changes(partition int, prefix []byte) cursor {
	keys := slices.DeleteFunc(slices.Sorted(maps.Keys(s.pending[partition])), func(key string) bool { return !strings.HasPrefix(key, string(prefix)) })
	return mergeCursors(s.changesIn(s.files, partition, prefix), func() (*record, error) {
		if len(keys) == 0 {
			return nil, nil
		}
		rec, encoded := new(record), s.pending[partition][keys[0]]
		keys = keys[1:]
		return rec, rec.UnmarshalVTUnsafe(slices.Clone(encoded)) // the record shares memory with the buffer
	})
}

func (s *spool) changesIn(files []*spoolFile, partition int, prefix []byte) cursor {
	all := cursorOf(nil)
	for _, f := range files {
		pages := slices.DeleteFunc(slices.Clone(f.pages[partition]), func(p *archive.Page) bool { return !p.MayHavePrefix(prefix) })
		all = mergeCursors(all, recordsOf(pages, prefix, func(p *archive.Page) ([]record, error) {
			b := make([]byte, p.Bytes)
			if _, err := f.ReadAt(b, p.Offset); err != nil {
				return nil, err
			}
			return p.Decode(b, s.unpack)
		}))
	}
	return all
}
