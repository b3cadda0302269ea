package archive

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"strings"
	"sync"

	"github.com/klauspost/compress/zstd"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/kringdb/kring/cmd/internal/backup/crypt"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// Kinds of pages. A scan lists every key of its partition, in order. Pages of the log may stand between those of a scan,
// and apply after the whole scan.
const (
	KindFull  = "full"  // begins a scan with all values: earlier pages no longer count
	KindDelta = "delta" // begins a scan without the values that earlier pages have
	KindNext  = "next"  // continues the last scan
	KindLog   = "log"
)

const maxPageRecords = 1 << 20

type record = kringv1.BackupRecord

// Page is an item of a data file's index.
type Page struct {
	Partition uint32 `json:"partition"`
	Kind      string `json:"kind"`
	Bytes     int64  `json:"bytes"`
	CRC       uint32 `json:"crc32c"`
	Records   uint32 `json:"records"`
	First     []byte `json:"first,omitempty"` // the first key
	Last      []byte `json:"last,omitempty"`

	File   string `json:"-"`
	Offset int64  `json:"-"`
}

// MayHavePrefix reports whether the page may have keys with a prefix.
func (p *Page) MayHavePrefix(prefix []byte) bool {
	endsBefore := bytes.Compare(p.Last, prefix) < 0
	beginsAfter := bytes.Compare(p.First, prefix) >= 0 && !bytes.HasPrefix(p.First, prefix)
	return p.Records > 0 && !endsBefore && !beginsAfter
}

var (
	Castagnoli  = crc32.MakeTable(crc32.Castagnoli)
	zstdEncoder = sync.OnceValues(func() (*zstd.Encoder, error) {
		return zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithWindowSize(1<<20), zstd.WithEncoderConcurrency(4))
	})
	zstdDecoder = sync.OnceValues(func() (*zstd.Decoder, error) { return zstd.NewReader(nil, zstd.WithDecoderMaxMemory(MaxFileBytes)) })
)

// Compress returns b as one Zstandard frame.
func Compress(b []byte) ([]byte, error) {
	e, err := zstdEncoder()
	if err != nil {
		return nil, err
	}
	return e.EncodeAll(b, nil), nil
}

// Decompress reverses Compress for some bytes of the named file.
func Decompress(name string, b []byte) ([]byte, error) {
	d, err := zstdDecoder()
	if err != nil {
		return nil, err
	}
	if b, err = d.DecodeAll(b, nil); err != nil {
		return nil, Damagef(name, "%v", err)
	}
	return b, nil
}

// Pack returns the stored form of a page, an index or the settings.
func Pack(b []byte, keys crypt.PublicKeys) ([]byte, error) {
	b, err := Compress(b)
	if err != nil {
		return nil, err
	}
	return keys.Encrypt(b)
}

// Unpacker reverses Pack for some bytes of the named file.
type Unpacker func(name string, b []byte) ([]byte, error)

// Unpacker returns the unpacker of a backup. Without a key that fits, it returns crypt.ErrWrongKey.
func (m *Manifest) Unpacker(keys crypt.SecretKeys) Unpacker {
	if !m.Encrypted() {
		return Decompress
	}
	return func(name string, b []byte) ([]byte, error) {
		b, err := keys.Decrypt(b)
		switch {
		case errors.Is(err, crypt.ErrWrongKey):
			return nil, &wrongKeyError{m}
		case err != nil:
			return nil, Damagef(name, "%v", err)
		}
		return Decompress(name, b)
	}
}

// wrongKeyError is crypt.ErrWrongKey for one backup.
type wrongKeyError struct{ manifest *Manifest }

func (e *wrongKeyError) Unwrap() error { return crypt.ErrWrongKey }

func (e *wrongKeyError) Error() string {
	return fmt.Sprintf("the backup of %s is encrypted: give --decrypt-with FILE, with the secret key of %.200s", FormatMoment(e.manifest.Moment),
		strings.Join(e.manifest.PublicKeys, " or "))
}

// DecodeIndex checks and decodes the last IndexBytes of a data file.
func DecodeIndex(f File, b []byte, partitions int, unpack Unpacker) ([]Page, error) {
	if Checksum(b) != f.IndexSHA256 {
		return nil, Damagef(f.Name, "the checksum of its index is wrong")
	}
	b, err := unpack(f.Name, b)
	if err != nil {
		return nil, err
	}
	var pages []Page
	if err := json.Unmarshal(b, &pages); err != nil {
		return nil, Damagef(f.Name, "%v", err)
	}
	offset := int64(0)
	for i := range pages {
		p := &pages[i]
		fitsFile := p.Bytes >= 0 && p.Bytes <= f.Bytes-f.IndexBytes-offset
		if !fitsFile || p.Partition >= uint32(partitions) || p.Records > maxPageRecords {
			return nil, Damagef(f.Name, "page %d is out of range", i)
		}
		p.File, p.Offset, offset = f.Name, offset, offset+p.Bytes
	}
	return pages, nil
}

// CloneRecord returns a copy of a record that shares no memory with its page. CloneVT would share the strings of the
// attributes.
func CloneRecord(r *record) (*record, error) {
	b, err := r.MarshalVT()
	if err != nil {
		return nil, err
	}
	own := new(record)
	return own, own.UnmarshalVTUnsafe(b)
}

// Decode checks and decodes the bytes of p. The records share one buffer.
func (p *Page) Decode(b []byte, unpack Unpacker) ([]record, error) {
	if crc32.Checksum(b, Castagnoli) != p.CRC {
		return nil, Damagef(p.File, "the checksum of the page at byte %d is wrong", p.Offset)
	}
	b, err := unpack(p.File, b)
	if err != nil {
		return nil, err
	}
	records := make([]record, p.Records)
	var last []byte
	for i := range records {
		number, kind, tag := protowire.ConsumeTag(b)
		encoded, n := protowire.ConsumeBytes(b[max(tag, 0):])
		r := &records[i]
		isRecord := number == 1 && kind == protowire.BytesType && n >= 0
		if !isRecord || r.UnmarshalVTUnsafe(encoded) != nil || bytes.Compare(r.Key, last) <= 0 {
			return nil, Damagef(p.File, "record %d of the page at byte %d is malformed", i, p.Offset)
		}
		b, last = b[tag+n:], r.Key
	}
	if len(b) > 0 {
		return nil, Damagef(p.File, "the page at byte %d has too many records", p.Offset)
	}
	return records, nil
}
