package backup

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"time"

	"github.com/kringdb/kring/cmd/internal/backup/archive"
	"github.com/kringdb/kring/cmd/internal/backup/crypt"
	"github.com/kringdb/kring/cmd/internal/backup/target"
	"github.com/kringdb/kring/internal/knob"
)

const (
	targetFileBytes = 8 << 20 // a data file ends after the page that reaches this size
	flushInterval   = 30 * time.Second
	indexItemBytes  = 100 // about the bytes of a page in the index, without its keys
	// A checkpoint grows with the backup. So it is written whenever the number of files has grown by this part.
	checkpointGrowthDivisor = 100
)

// writer adds one backup to a target. It is not safe for concurrent use.
type writer struct {
	target     target.Target
	claim      *claim
	checkpoint archive.SeriesFile
	publicKeys crypt.PublicKeys
	manifest   *archive.Manifest // its positions include the pages in data

	maxFileBytes      int
	data              []byte
	index             []archive.Page
	pendingBytes      int // bytes of data and index
	lastFlush         time.Time
	checkpointedFiles int // files in the last checkpoint
}

// copiedPage is a page, and the position of its partition after it.
type copiedPage struct {
	page     archive.Page
	data     []byte
	position archive.Position
}

func (w *writer) add(ctx context.Context, s *copiedPage) error {
	w.manifest.Partitions[s.page.Partition] = s.position
	if s.page.Records > 0 || s.page.Kind != archive.KindLog {
		w.data, w.index = append(slices.Grow(w.data, max(w.maxFileBytes-len(w.data), 0)), s.data...), append(w.index, s.page)
		w.pendingBytes += len(s.data) + indexItemBytes + len(s.page.First) + len(s.page.Last)
	}
	knob.MarkIf("backup.file-bytes", w.pendingBytes >= w.maxFileBytes)
	if w.pendingBytes < w.maxFileBytes && time.Since(w.lastFlush) < flushInterval {
		return nil
	}
	if err := w.flush(ctx); err != nil || len(w.manifest.Files) <= w.checkpointedFiles+w.checkpointedFiles/checkpointGrowthDivisor {
		return err
	}
	w.checkpointedFiles = len(w.manifest.Files)
	return w.writeCheckpoint(ctx)
}

// writeCheckpoint saves the progress. If the backup is encrypted, it omits the scans that are in progress, because their
// positions are keys. A resumed run begins those partitions again.
func (w *writer) writeCheckpoint(ctx context.Context) error {
	m := *w.manifest
	m.Partitions = slices.Clone(m.Partitions)
	for i, p := range m.Partitions {
		if m.Encrypted() && p.ScanFrom != nil {
			m.Partitions[i] = p.WithoutPages()
		}
	}
	b, err := m.Encode()
	if err != nil {
		return err
	}
	if err := w.checkpoint.Put(ctx, w.target, b); !errors.Is(err, target.ErrRefused) {
		return err
	}
	// The target forbids overwrites, and another run has taken the name. A run that has lost its claim does that once at most.
	if err := w.claim.check(ctx); err != nil {
		return err
	}
	w.checkpoint.Exists = true
	return w.checkpoint.Put(ctx, w.target, b)
}

// flush writes the waiting pages as a data file, and checks the claim.
func (w *writer) flush(ctx context.Context) error {
	if len(w.index) > 0 {
		index, err := json.Marshal(w.index)
		if err != nil {
			return err
		}
		if index, err = archive.Pack(index, w.publicKeys); err != nil {
			return err
		}
		data := append(w.data, index...)
		f := archive.File{
			Name: w.claim.newDataName(w.manifest.Encrypted()), Bytes: int64(len(data)), SHA256: archive.Checksum(data),
			IndexBytes: int64(len(index)), IndexSHA256: archive.Checksum(index),
		}
		if err := w.target.Put(ctx, f.Name, data); err != nil {
			return err
		}
		w.manifest.Files, w.manifest.NewBytes = append(w.manifest.Files, f), w.manifest.NewBytes+f.Bytes
	}
	w.data, w.index, w.pendingBytes, w.lastFlush = nil, nil, 0, time.Now()
	return w.claim.check(ctx)
}

// finish completes the backup. before is the target after the claim.
func (w *writer) finish(ctx context.Context, moment time.Time, before *archive.Catalog) error {
	if err := w.flush(ctx); err != nil {
		return err
	}
	for w.manifest.Moment = moment.UTC(); before.IsNameTaken(archive.ManifestName(w.manifest.Moment)); { // the clock has stepped back
		w.manifest.Moment = w.manifest.Moment.Add(time.Millisecond)
	}
	if !w.manifest.Moment.After(w.manifest.After) {
		w.manifest.Order = w.manifest.After.Add(time.Millisecond)
		if err := archive.PutIdempotent(ctx, w.target, archive.MisdatedMarker, nil); err != nil {
			return err
		}
	}
	for i := range w.manifest.Losses {
		if l := &w.manifest.Losses[i]; l.After.IsZero() {
			l.After = archive.DataMoment(w.manifest.Moment, w.manifest.Source)
		}
	}
	if w.manifest.Increments == 0 {
		w.manifest.FullBytes = w.manifest.NewBytes
	}
	b, err := w.manifest.Encode()
	if err != nil {
		return err
	}
	if err := w.target.Put(ctx, archive.ManifestName(w.manifest.Moment), b); err != nil {
		return err
	}
	// A run that claims the target after this check sees the manifest, and keeps its files.
	if err := w.claim.check(ctx); err != nil {
		return err
	}
	sizes, err := archive.List(ctx, w.target)
	if err != nil {
		return err
	}
	return w.manifest.CheckListing(sizes)
}
