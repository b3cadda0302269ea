package archive

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"strings"

	"github.com/kringdb/kring/cmd/internal/backup/crypt"
	"github.com/kringdb/kring/cmd/internal/backup/target"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// The file of a segment is segmentMagic, the SHA-256 of the rest, the length of the header as a varint, the header and the
// body. The header is compressed JSON. The body is a LogPages of backup.proto, stored like a page.
const (
	segmentMagic  = "kring segment 1\n"
	segmentLayout = "%06d-%d-%d"
	partialSuffix = ".part"
	// Every so many segments, beginning with the first of a folder, the header has the positions of all partitions. A continuous backup
	// that resumes reads at most this many.
	SegmentsPerFullHeader = 64
)

// SegmentName is what the name of a segment says. Times are Unix milliseconds.
type SegmentName struct {
	Folder  string
	Number  int   // starts at 1 in each folder
	After   int64 // the state of the last cut before this segment has lasted at least until then
	Moment  int64 // the time of its cut
	Partial bool  // it does not reach its cut; later segments do, or reach a later one
}

func (n SegmentName) file() string {
	name := fmt.Sprintf(segmentLayout, n.Number, n.After, n.Moment)
	if n.Partial {
		name += partialSuffix
	}
	return name
}

func (n SegmentName) String() string { return FolderPath(n.Folder) + "/" + n.file() }

// DamageMarker returns the name of the file that marks the segment as damaged.
func (n SegmentName) DamageMarker() string {
	return fmt.Sprintf("%s%s-%d", DamagedSegmentPrefix, n.Folder, n.Number)
}

// HasAllPositions reports whether the header also has the positions of partitions that the segment does not change.
func (n SegmentName) HasAllPositions() bool { return n.Number%SegmentsPerFullHeader == 1 }

// ParseSegmentName parses the name of a file in a folder. It returns false unless that is a segment.
func ParseSegmentName(folder, file string) (SegmentName, bool) {
	n := SegmentName{Folder: folder, Partial: strings.HasSuffix(file, partialSuffix)}
	_, err := fmt.Sscanf(file, "%d-%d-%d", &n.Number, &n.After, &n.Moment)
	return n, err == nil && n.Number > 0 && n.file() == file
}

// SegmentHeader is not encrypted, so that a continuous backup can resume without a secret key.
type SegmentHeader struct {
	Name string `json:"name"`
	// Positions: the positions of the changed partitions after this segment.
	Positions map[uint32]Position `json:"positions"`
	// Settings: SavedSettings, stored like a page; nil: no change. The first cut of a folder has them.
	Settings *[]byte `json:"settings,omitempty"`
	// Tokens: SavedSettings.Access, stored like a page. A standby of 0.14.0 would miss revocations without it.
	Tokens *[]byte `json:"tokens,omitempty"`
	// ReadOnly: the cluster was read-only at its cut, and all writes had ended.
	ReadOnly bool `json:"read_only,omitempty"`
	// Disks: the disks at its cut; empty: unchanged since the segment before.
	Disks Disks `json:"disks,omitempty"`
	CutMetadata
}

// CutMetadata is what a standby must know of a cut, besides its keys.
type CutMetadata struct {
	// Source is set if the cluster is a standby itself. It is the moment of the first source's keys that it had, in Unix milliseconds.
	Source int64 `json:"source_moment,omitempty"`
	// TokenState says whether the last list of tokens is still that of the cluster. Empty: not known, as with older releases.
	TokenState string `json:"token_state,omitempty"`
}

const TokensCurrent, TokensStale = "current", "stale"

// Segment is a file that was read.
type Segment struct {
	SegmentHeader
	Body []byte // the stored form
}

// EncodePages returns the body of a segment.
func EncodePages(pages []*kringv1.LogPage, keys crypt.PublicKeys) ([]byte, error) {
	body, err := (&kringv1.LogPages{Pages: pages}).MarshalVT()
	if err != nil {
		return nil, err
	}
	return Pack(body, keys)
}

// EncodeSegment returns a segment as it is stored. body is a result of EncodePages.
func EncodeSegment(h SegmentHeader, body []byte) ([]byte, error) {
	header, err := json.Marshal(h)
	if err != nil {
		return nil, err
	}
	if header, err = Compress(header); err != nil {
		return nil, err
	}
	return SealSegment(append(append(binary.AppendUvarint(nil, uint64(len(header))), header...), body...)), nil
}

// SealSegment puts the magic bytes and the checksum before the rest of a segment.
func SealSegment(rest []byte) []byte {
	sum := sha256.Sum256(rest)
	return bytes.Join([][]byte{[]byte(segmentMagic), sum[:], rest}, nil)
}

// ReadSegment reads a segment, and checks its checksum and its header.
func ReadSegment(ctx context.Context, t target.Target, n SegmentName, partitions int) (s *Segment, err error) {
	err = RetryOnDamage(func() error {
		b, err := GetSegment(ctx, t, n, 0, MaxFileBytes)
		if err == nil {
			s, err = DecodeSegment(n.String(), b, partitions)
		}
		return err
	})
	return s, err
}

// GetSegment reads some bytes of a segment without checking them. A missing segment counts as damaged.
func GetSegment(ctx context.Context, t target.Target, n SegmentName, offset, length int64) ([]byte, error) {
	b, err := t.Get(ctx, n.String(), offset, length)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, Damagef(n.String(), "it is missing")
	}
	return b, err
}

// DecodeSegment reverses EncodeSegment, and checks that the segment was written under this name.
func DecodeSegment(name string, b []byte, partitions int) (*Segment, error) {
	b, ok := bytes.CutPrefix(b, []byte(segmentMagic))
	if !ok || len(b) < sha256.Size {
		return nil, Damagef(name, "it is no segment that this release knows")
	}
	sum, b := [sha256.Size]byte(b), b[sha256.Size:]
	length, n := binary.Uvarint(b)
	if sha256.Sum256(b) != sum || n <= 0 || length > uint64(len(b)-n) {
		return nil, Damagef(name, "its checksum is wrong")
	}
	header, err := Decompress(name, b[n:n+int(length)])
	if err != nil {
		return nil, err
	}
	s := &Segment{Body: b[n+int(length):]}
	if err := json.Unmarshal(header, &s.SegmentHeader); err != nil {
		return nil, Damagef(name, "%v", err)
	}
	if s.Name != name {
		return nil, Damagef(name, "it was written as %.100q", s.Name)
	}
	for id := range s.Positions {
		if id >= uint32(partitions) {
			return nil, Damagef(name, "partition %d is out of range", id)
		}
	}
	return s, nil
}

// LogPage is a page of a segment. Its records share the memory of that segment.
type LogPage struct {
	Partition  uint32
	Since, Seq uint64
	Records    []*record
}

// Pages decodes the body.
func (s *Segment) Pages(unpack Unpacker, partitions int) ([]LogPage, error) {
	b, err := unpack(s.Name, s.Body)
	if err != nil {
		return nil, err
	}
	var stored kringv1.LogPages
	if err := stored.UnmarshalVTUnsafe(b); err != nil {
		return nil, Damagef(s.Name, "%v", err)
	}
	pages := make([]LogPage, len(stored.Pages))
	for i, p := range stored.Pages {
		var records kringv1.BackupRecords
		if p.Partition >= uint32(partitions) || records.UnmarshalVTUnsafe(p.Records) != nil {
			return nil, Damagef(s.Name, "page %d is malformed", i)
		}
		pages[i] = LogPage{p.Partition, p.Since, p.Seq, records.Records}
	}
	return pages, nil
}
