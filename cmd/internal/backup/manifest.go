package backup

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"time"

	"github.com/kringdb/kring/cmd/internal/backup/target"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

const (
	format           = 1
	manifestLayout   = "backup-20060102T150405.000Z.json"
	checkpointName   = "unfinished.json"
	writerName       = "writer"
	maxManifestBytes = 1 << 30
	maxFileBytes     = 64 << 20
)

var dataName = regexp.MustCompile(`^data-[A-Z2-7]{26,}\.zst$`)

// ErrDamaged means that a file of a backup is missing or has wrong contents.
var ErrDamaged = errors.New("damaged")

func damaged(name, how string, args ...any) error {
	return fmt.Errorf("%s is %w: %s", name, ErrDamaged, fmt.Sprintf(how, args...))
}

// Stamp returns a moment as users read and write it.
func Stamp(t time.Time) string { return t.UTC().Format("2006-01-02T15:04:05.000Z") }

// manifest describes one backup.
type manifest struct {
	Cluster    string     `json:"cluster"`
	Moment     time.Time  `json:"moment,omitzero"`
	After      time.Time  `json:"after,omitzero"` // the newest backup in the target when this one began
	Increments int        `json:"increments"`     // since the last full backup; 0: this is one
	FullBytes  int64      `json:"full_bytes"`     // of that backup
	NewBytes   int64      `json:"new_bytes"`      // of the files that this backup has added
	Files      []file     `json:"files"`
	Partitions []position `json:"partitions"`
}

// file is a data file.
type file struct {
	Name        string `json:"name"`
	Bytes       int64  `json:"bytes"`
	SHA256      string `json:"sha256"`
	IndexBytes  int64  `json:"index_bytes"`
	IndexSHA256 string `json:"index_sha256"`
}

// position says what the files have of a partition. Unless a scan is in progress, they have the state of every key that
// has not changed after Seq.
type position struct {
	Seq uint64 `json:"seq"` // 0: they have nothing; every log begins with a no-op
	// Floor and Restores change when an operator may have dropped committed entries.
	Floor    uint64 `json:"floor,omitempty"`
	Restores uint16 `json:"restores,omitempty"`

	ScanFrom  []byte `json:"scan_from,omitempty"`  // a scan continues at this key; nil: none is in progress
	ScanSince uint64 `json:"scan_since,omitempty"` // Seq before that scan
}

// leadsTo reports whether a partition has reached at from p.
func (p *position) leadsTo(at *kringv1.BackupPosition) bool {
	return p.Floor == at.GetSeqFloor() && p.Restores == ring.Epoch(at.GetEpoch()).Restores() && p.Seq <= at.GetSeq()
}

func (m *manifest) bytes() (n int64) {
	for _, f := range m.Files {
		n += f.Bytes
	}
	return n
}

func (m *manifest) highestVersion() (v uint64) {
	for _, p := range m.Partitions {
		v = max(v, p.Seq)
	}
	return v
}

// checkSizes returns ErrDamaged unless a listing has every file with its size.
func (m *manifest) checkSizes(sizes map[string]int64) error {
	for _, f := range m.Files {
		if size, ok := sizes[f.Name]; !ok {
			return damaged(f.Name, "it is missing")
		} else if size != f.Bytes {
			return damaged(f.Name, "it has %d bytes instead of %d", size, f.Bytes)
		}
	}
	return nil
}

// envelope is the file of a manifest.
type envelope struct {
	Format int             `json:"format"`
	SHA256 string          `json:"sha256"` // of Backup
	Backup json.RawMessage `json:"backup"`
}

func checksum(b []byte) string {
	sum := sha256.Sum256(b)
	return hex.EncodeToString(sum[:])
}

func (m *manifest) write(ctx context.Context, t target.Target, name string) error {
	body, err := json.Marshal(m)
	if err != nil {
		return err
	}
	if body, err = json.Marshal(envelope{Format: format, SHA256: checksum(body), Backup: body}); err != nil {
		return err
	}
	return t.Put(ctx, name, body)
}

func readManifest(ctx context.Context, t target.Target, name string) (*manifest, error) {
	b, err := t.Get(ctx, name, 0, maxManifestBytes)
	if err != nil {
		return nil, err
	}
	return decodeManifest(name, b)
}

func decodeManifest(name string, b []byte) (*manifest, error) {
	var e envelope
	switch err := json.Unmarshal(b, &e); {
	case err != nil:
		return nil, damaged(name, "%v", err)
	case e.Format > format:
		return nil, fmt.Errorf("%s has format %d, and this release knows %d: use the release that wrote it", name, e.Format, format)
	case e.Format != format || checksum(e.Backup) != e.SHA256:
		return nil, damaged(name, "its checksum is wrong")
	}
	m := new(manifest)
	if err := json.Unmarshal(e.Backup, m); err != nil {
		return nil, damaged(name, "%v", err)
	}
	if len(m.Partitions) == 0 || len(m.Partitions) > ring.MaxPartitions || slices.ContainsFunc(m.Files, func(f file) bool {
		return !dataName.MatchString(f.Name) || f.IndexBytes <= 0 || f.IndexBytes > f.Bytes || f.Bytes > maxFileBytes
	}) {
		return nil, damaged(name, "its partitions or files are out of range")
	}
	if name != checkpointName && name != manifestName(m.Moment) {
		return nil, damaged(name, "it describes another moment than its name")
	}
	return m, nil
}

func manifestName(moment time.Time) string { return moment.UTC().Format(manifestLayout) }

// moments returns the moments of the manifests in a listing, oldest first.
func moments(sizes map[string]int64) (all []time.Time) {
	for name := range sizes {
		if t, err := time.Parse(manifestLayout, name); err == nil && manifestName(t) == name {
			all = append(all, t)
		}
	}
	slices.SortFunc(all, time.Time.Compare)
	return all
}
