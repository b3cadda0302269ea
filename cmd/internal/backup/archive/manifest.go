package archive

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
	"github.com/kringdb/kring/ring"
)

const (
	plainFormat      = 1
	encryptedFormat  = 2
	NewestFormat     = encryptedFormat
	ManifestPrefix   = "backup-"
	manifestLayout   = ManifestPrefix + "20060102T150405.000Z.json"
	maxManifestBytes = 1 << 30
	MaxFileBytes     = 64 << 20
)

var DataNamePattern = regexp.MustCompile(`^data-[A-Z2-7]{26,}\.(zst|age)$`)

// ErrDamaged means that a file of a backup is missing or has wrong contents.
var ErrDamaged = errors.New("damaged")

// damageError is ErrDamaged for one file.
type damageError struct{ file, reason string }

func (d *damageError) Error() string { return d.file + " is damaged: " + d.reason }
func (d *damageError) Unwrap() error { return ErrDamaged }

// Damagef returns an error about the named file that wraps ErrDamaged.
func Damagef(name, how string, args ...any) error {
	return &damageError{name, fmt.Sprintf(how, args...)}
}

// FormatMoment returns a moment as users read and write it.
func FormatMoment(t time.Time) string { return t.UTC().Format("2006-01-02T15:04:05.000Z") }

// Manifest describes one backup.
type Manifest struct {
	Cluster string    `json:"cluster"`
	Moment  time.Time `json:"moment,omitzero"` // the time on the cluster's clock, which may have been wrong
	// Order sorts the backups of a target as they were taken. It is set only if Moment is not later than After.
	Order      time.Time    `json:"order,omitzero"`
	After      time.Time    `json:"after,omitzero"` // the highest order in the target when this one began
	Increments int          `json:"increments"`     // the count since the last full backup; 0: this is one
	FullBytes  int64        `json:"full_bytes"`     // the size of that backup
	NewBytes   int64        `json:"new_bytes"`      // the size of the files that this backup has added
	Files      []File       `json:"files"`
	Partitions []Position   `json:"partitions"`
	Starts     NodeStartIDs `json:"starts,omitempty"`
	Disks      Disks        `json:"disks,omitempty"`
	PublicKeys []string     `json:"public_keys,omitempty"`   // the keys to which it is encrypted, sorted
	Settings   []byte       `json:"settings,omitempty"`      // SavedSettings, stored like a page
	HasTokens  bool         `json:"has_tokens,omitempty"`    // Settings includes the tokens
	Folder     string       `json:"stream,omitempty"`        // the folder of the segments that continue it
	Source     int64        `json:"source_moment,omitempty"` // see CutMetadata
	// Restoring says that Settings has closed ranges, of which the backup has only a part.
	Restoring bool `json:"restoring,omitempty"`
	// Losses has those before this backup that were not released then, oldest first. It is nil only if an older release wrote the manifest.
	Losses []Loss `json:"losses,omitzero"`
}

// DataMoment returns the moment whose keys a cut has. For a standby, that is a moment of its source.
func DataMoment(cut time.Time, source int64) time.Time {
	if source != 0 {
		return TimeFromMillis(source)
	}
	return cut
}

// Encrypted reports whether reading the keys needs a secret key.
func (m *Manifest) Encrypted() bool { return len(m.PublicKeys) > 0 }

// OrderTime returns the time by which backups sort in the order in which they were taken, even if a clock was wrong.
func (m *Manifest) OrderTime() time.Time { return Latest(m.Moment, m.Order) }

// Latest returns the later of two times.
func Latest(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}

// NewFiles returns the files that this backup has added.
func (m *Manifest) NewFiles() []File {
	first := len(m.Files)
	for bytes := int64(0); first > 0 && bytes < m.NewBytes; bytes += m.Files[first].Bytes {
		first--
	}
	return m.Files[first:]
}

// File is a data file.
type File struct {
	Name        string `json:"name"`
	Bytes       int64  `json:"bytes"`
	SHA256      string `json:"sha256"`
	IndexBytes  int64  `json:"index_bytes"`
	IndexSHA256 string `json:"index_sha256"`
}

// Bytes returns the size of all data files that the backup needs, including those of earlier backups.
func (m *Manifest) Bytes() (n int64) {
	for _, f := range m.Files {
		n += f.Bytes
	}
	return n
}

// SeqFloorSum returns the sum of the floors of all partitions. role.IsLosslessFloorChange holds for two such sums if it holds for each partition.
func (m *Manifest) SeqFloorSum() (sum uint64) {
	for _, p := range m.Partitions {
		sum += p.Floor
	}
	return sum
}

// HighestVersion returns the highest sequence number of any partition.
func (m *Manifest) HighestVersion() (v uint64) {
	for _, p := range m.Partitions {
		v = max(v, p.Seq)
	}
	return v
}

// CheckListing returns ErrDamaged unless a listing has every file with its size, and none is known to be damaged.
func (m *Manifest) CheckListing(sizes Listing) error {
	for _, f := range m.Files {
		switch size, ok := sizes[f.Name]; {
		case !ok:
			return Damagef(f.Name, "it is missing")
		case size == target.UnknownSize:
			return fmt.Errorf("the file system cannot examine %s", f.Name)
		case size != f.Bytes:
			return Damagef(f.Name, "it has %d bytes instead of %d", size, f.Bytes)
		}
		if err := sizes.knownDamage(f.Name); err != nil {
			return err
		}
	}
	return sizes.knownDamage(ManifestName(m.Moment))
}

// manifestEnvelope is the file of a manifest.
type manifestEnvelope struct {
	Format int             `json:"format"`
	SHA256 string          `json:"sha256"` // the checksum of Backup
	Backup json.RawMessage `json:"backup"`
}

// Checksum returns the SHA-256 of b in hexadecimal.
func Checksum(b []byte) string {
	sum := sha256.Sum256(b)
	return hex.EncodeToString(sum[:])
}

// Encode returns the manifest as it is stored, with its format and checksum.
func (m *Manifest) Encode() ([]byte, error) {
	body, err := json.Marshal(m)
	if err != nil {
		return nil, err
	}
	format := plainFormat
	if m.Encrypted() {
		format = encryptedFormat
	}
	return json.Marshal(manifestEnvelope{Format: format, SHA256: Checksum(body), Backup: body})
}

// ReadManifest reads and decodes the named manifest.
func ReadManifest(ctx context.Context, t target.Target, name string) (*Manifest, error) {
	b, err := t.Get(ctx, name, 0, maxManifestBytes)
	if err != nil {
		return nil, err
	}
	return DecodeManifest(name, b)
}

// DecodeManifest reverses Encode. Its error wraps ErrDamaged, unless the format is too new.
func DecodeManifest(name string, b []byte) (*Manifest, error) {
	var e manifestEnvelope
	switch err := json.Unmarshal(b, &e); {
	case err != nil:
		return nil, Damagef(name, "%v", err)
	case e.Format > NewestFormat:
		return nil, fmt.Errorf("%s has format %d, and this release knows %d: use the release that wrote it", name, e.Format, NewestFormat)
	case e.Format < plainFormat || Checksum(e.Backup) != e.SHA256:
		return nil, Damagef(name, "its checksum is wrong")
	}
	m := new(Manifest)
	if err := json.Unmarshal(e.Backup, m); err != nil {
		return nil, Damagef(name, "%v", err)
	}
	malformed := func(f File) bool {
		indexFits := f.IndexBytes > 0 && f.IndexBytes <= f.Bytes
		return !DataNamePattern.MatchString(f.Name) || !indexFits || f.Bytes > MaxFileBytes
	}
	if len(m.Partitions) == 0 || len(m.Partitions) > ring.MaxPartitions || slices.ContainsFunc(m.Files, malformed) {
		return nil, Damagef(name, "its partitions or files are out of range")
	}
	if m.Folder != "" && !folderIDPattern.MatchString(m.Folder) {
		return nil, Damagef(name, "the folder of its continuous backup is not valid")
	}
	if m.Encrypted() != (e.Format == encryptedFormat) {
		return nil, Damagef(name, "its format is wrong")
	}
	if !CheckpointFiles.Has(name) && name != ManifestName(m.Moment) {
		return nil, Damagef(name, "it describes another moment than its name")
	}
	return m, nil
}

// ManifestName returns the file name of the backup of a moment.
func ManifestName(moment time.Time) string { return moment.UTC().Format(manifestLayout) }

// BackupMoments returns the moments of the manifests in a listing, oldest first.
func (sizes Listing) BackupMoments() (all []time.Time) {
	for name := range sizes {
		if t, err := time.Parse(manifestLayout, name); err == nil && ManifestName(t) == name {
			all = append(all, t)
		}
	}
	slices.SortFunc(all, time.Time.Compare)
	return all
}

// TimeFromMillis converts Unix milliseconds to UTC.
func TimeFromMillis(millis int64) time.Time { return time.UnixMilli(millis).UTC() }
