package backup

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
	allPositionsEvery = 64
)

// segmentName is what the name of a segment says. Times are Unix milliseconds.
type segmentName struct {
	folder  string
	number  int   // from 1 on in each folder
	after   int64 // the state of the last cut before this segment has lasted at least until then
	moment  int64 // of its cut
	partial bool  // it does not reach its cut; later segments do, or reach a later one
}

func (n segmentName) file() string {
	name := fmt.Sprintf(segmentLayout, n.number, n.after, n.moment)
	if n.partial {
		name += partialSuffix
	}
	return name
}

func (n segmentName) String() string { return folderPath(n.folder) + "/" + n.file() }

func (n segmentName) damageMarker() string {
	return fmt.Sprintf("%s%s-%d", damagedSegmentPrefix, n.folder, n.number)
}

func (n segmentName) hasAllPositions() bool { return n.number%allPositionsEvery == 1 }

func parseSegmentName(folder, file string) (segmentName, bool) {
	n := segmentName{folder: folder, partial: strings.HasSuffix(file, partialSuffix)}
	_, err := fmt.Sscanf(file, "%d-%d-%d", &n.number, &n.after, &n.moment)
	return n, err == nil && n.number > 0 && n.file() == file
}

// segmentHeader is not encrypted, so that a continuous backup can resume without a secret key.
type segmentHeader struct {
	Name      string              `json:"name"`
	Positions map[uint32]position `json:"positions"`           // after this segment, of the partitions that have changed
	Tokens    *[]byte             `json:"tokens,omitempty"`    // an AccessList, stored like a page; nil: no change
	ReadOnly  bool                `json:"read_only,omitempty"` // at its cut, the cluster was read-only, and all writes had ended
	cutFacts
}

// cutFacts is what a standby must know of a cut, besides its keys.
type cutFacts struct {
	// Source is set if the cluster is a standby itself. It is the moment of the first source's keys that it had, in Unix milliseconds.
	Source int64 `json:"source_moment,omitempty"`
	// TokenState says whether the last list of tokens is still that of the cluster. Empty: not known, as with older releases.
	TokenState string `json:"token_state,omitempty"`
}

const tokensCurrent, tokensStale = "current", "stale"

// segment is a file that was read.
type segment struct {
	segmentHeader
	body []byte // as it is stored
}

// encodePages returns the body of a segment.
func encodePages(pages []*kringv1.LogPage, keys crypt.PublicKeys) ([]byte, error) {
	body, err := (&kringv1.LogPages{Pages: pages}).MarshalVT()
	if err != nil {
		return nil, err
	}
	return pack(body, keys)
}

func encodeSegment(h segmentHeader, body []byte) ([]byte, error) {
	header, err := json.Marshal(h)
	if err != nil {
		return nil, err
	}
	if header, err = compress(header); err != nil {
		return nil, err
	}
	return sealSegment(append(append(binary.AppendUvarint(nil, uint64(len(header))), header...), body...)), nil
}

func sealSegment(rest []byte) []byte {
	sum := sha256.Sum256(rest)
	return bytes.Join([][]byte{[]byte(segmentMagic), sum[:], rest}, nil)
}

// readSegment reads a segment, and checks its checksum and its header.
func readSegment(ctx context.Context, t target.Target, n segmentName, partitions int) (s *segment, err error) {
	err = secondLook(func() error {
		b, err := getSegment(ctx, t, n, 0, maxFileBytes)
		if err == nil {
			s, err = decodeSegment(n.String(), b, partitions)
		}
		return err
	})
	return s, err
}

func getSegment(ctx context.Context, t target.Target, n segmentName, offset, length int64) ([]byte, error) {
	b, err := t.Get(ctx, n.String(), offset, length)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, damaged(n.String(), "it is missing")
	}
	return b, err
}

func decodeSegment(name string, b []byte, partitions int) (*segment, error) {
	b, ok := bytes.CutPrefix(b, []byte(segmentMagic))
	if !ok || len(b) < sha256.Size {
		return nil, damaged(name, "it is no segment that this release knows")
	}
	sum, b := [sha256.Size]byte(b), b[sha256.Size:]
	length, n := binary.Uvarint(b)
	if sha256.Sum256(b) != sum || n <= 0 || length > uint64(len(b)-n) {
		return nil, damaged(name, "its checksum is wrong")
	}
	header, err := decompress(name, b[n:n+int(length)])
	if err != nil {
		return nil, err
	}
	s := &segment{body: b[n+int(length):]}
	if err := json.Unmarshal(header, &s.segmentHeader); err != nil {
		return nil, damaged(name, "%v", err)
	}
	if s.Name != name {
		return nil, damaged(name, "it was written as %.100q", s.Name)
	}
	for id := range s.Positions {
		if id >= uint32(partitions) {
			return nil, damaged(name, "partition %d is out of range", id)
		}
	}
	return s, nil
}

// logPage is a page of a segment. Its records share the memory of that segment.
type logPage struct {
	partition  uint32
	since, seq uint64
	records    []*record
}

// pages decodes the body.
func (s *segment) pages(unpack unpacker, partitions int) ([]logPage, error) {
	b, err := unpack(s.Name, s.body)
	if err != nil {
		return nil, err
	}
	var stored kringv1.LogPages
	if err := stored.UnmarshalVTUnsafe(b); err != nil {
		return nil, damaged(s.Name, "%v", err)
	}
	pages := make([]logPage, len(stored.Pages))
	for i, p := range stored.Pages {
		var records kringv1.BackupRecords
		if p.Partition >= uint32(partitions) || records.UnmarshalVTUnsafe(p.Records) != nil {
			return nil, damaged(s.Name, "page %d is malformed", i)
		}
		pages[i] = logPage{p.Partition, p.Since, p.Seq, records.Records}
	}
	return pages, nil
}
