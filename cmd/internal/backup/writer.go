package backup

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/kringdb/kring/cmd/internal/backup/target"
)

const (
	fileBytes     = 8 << 20 // a data file ends after the page that reaches this size
	fileAge       = 30 * time.Second
	maxIncrements = 23  // so a damaged file costs at most a day of hourly backups
	indexItem     = 100 // about the bytes of a page in the index, without its keys
	// A checkpoint grows with the backup. So it is written whenever the number of files has grown by this part.
	checkpointPart = 100
)

// writer adds one backup to a target. It is not safe for concurrent use.
type writer struct {
	target target.Target
	name   string    // in the file writerName
	m      *manifest // its positions include the pages in data

	limit   int // fileBytes
	data    []byte
	index   []page
	pending int // bytes of data and index
	flushed time.Time
	saved   int // files in the last checkpoint
}

// step is a page, and the position of its partition after it.
type step struct {
	page     page
	data     []byte
	position position
}

// claim makes w the only writer of the target. An older run stops when it notices that. Unlike a lock, this needs no
// timeout after a crash.
func (w *writer) claim(ctx context.Context) error {
	w.name, w.flushed = rand.Text(), time.Now()
	if err := w.target.Put(ctx, writerName, []byte(w.name)); err != nil {
		return err
	}
	return w.checkClaim(ctx)
}

func (w *writer) checkClaim(ctx context.Context) error {
	b, err := w.target.Get(ctx, writerName, 0, int64(len(w.name)))
	if err == nil && string(b) != w.name {
		return fmt.Errorf("a newer kring backup has taken over %s", w.target)
	}
	return err
}

// begin claims the target, and chooses what the backup builds on: the checkpoint, the newest backup, or nothing.
func (w *writer) begin(ctx context.Context, cluster string, partitions int, o *TakeOptions) error {
	// The first look keeps a run for the wrong cluster from stopping the right one.
	if _, _, err := w.newest(ctx, cluster); err != nil {
		return err
	}
	if err := w.claim(ctx); err != nil {
		return err
	}
	sizes, last, err := w.newest(ctx, cluster)
	if err != nil {
		return err
	}
	w.m = &manifest{Cluster: cluster, Partitions: make([]position, partitions)}
	if all := moments(sizes); len(all) > 0 {
		w.m.After = all[len(all)-1]
	}
	if _, ok := sizes[checkpointName]; ok {
		switch m, err := readManifest(ctx, w.target, checkpointName); {
		case errors.Is(err, ErrDamaged):
			o.Say(fmt.Sprintf("not resuming, because %v", err))
		case err != nil:
			return err
		case m.Cluster == cluster && len(m.Partitions) == partitions && m.After.Equal(w.m.After) && m.checkSizes(sizes) == nil &&
			(!o.Full || m.Increments == 0):
			o.Say("resuming an unfinished backup")
			w.m = m
			return nil
		}
	}
	if last == nil || o.Full || last.Increments >= maxIncrements || last.bytes() > 2*last.FullBytes || len(last.Partitions) != partitions {
		return nil
	}
	if err := last.checkSizes(sizes); err != nil {
		o.Say(fmt.Sprintf("taking a full backup, because %v", err))
		return nil
	}
	w.m.Increments, w.m.FullBytes, w.m.Files, w.m.Partitions = last.Increments+1, last.FullBytes, last.Files, last.Partitions
	return nil
}

// newest lists the target and returns its newest readable manifest, or nil. It refuses the target of another cluster:
// otherwise the backups of a new, empty cluster would push out those of the lost one.
func (w *writer) newest(ctx context.Context, cluster string) (map[string]int64, *manifest, error) {
	sizes, err := w.target.List(ctx)
	if err != nil {
		return nil, nil, err
	}
	for _, moment := range slices.Backward(moments(sizes)) {
		m, err := readManifest(ctx, w.target, manifestName(moment))
		if errors.Is(err, ErrDamaged) {
			continue
		}
		if err == nil && m.Cluster != cluster {
			err = fmt.Errorf("%s has backups of cluster %s, and this is cluster %s: give each cluster its own target", w.target, m.Cluster, cluster)
		}
		return sizes, m, err
	}
	return sizes, nil, nil
}

func (w *writer) add(ctx context.Context, s *step) error {
	w.m.Partitions[s.page.Partition] = s.position
	if s.page.Records > 0 || s.page.Kind != kindLog {
		w.data, w.index = append(slices.Grow(w.data, max(w.limit-len(w.data), 0)), s.data...), append(w.index, s.page)
		w.pending += len(s.data) + indexItem + len(s.page.First) + len(s.page.Last)
	}
	if w.pending < w.limit && time.Since(w.flushed) < fileAge {
		return nil
	}
	if err := w.flush(ctx); err != nil || len(w.m.Files) <= w.saved+w.saved/checkpointPart {
		return err
	}
	w.saved = len(w.m.Files)
	return w.m.write(ctx, w.target, checkpointName)
}

// flush writes the waiting pages as a data file, and checks the claim.
func (w *writer) flush(ctx context.Context) error {
	if len(w.index) > 0 {
		index, err := json.Marshal(w.index)
		if err != nil {
			return err
		}
		if index, err = compress(index); err != nil {
			return err
		}
		data := append(w.data, index...)
		f := file{
			Name: "data-" + rand.Text() + ".zst", Bytes: int64(len(data)), SHA256: checksum(data),
			IndexBytes: int64(len(index)), IndexSHA256: checksum(index),
		}
		if err := w.target.Put(ctx, f.Name, data); err != nil {
			return err
		}
		w.m.Files, w.m.NewBytes = append(w.m.Files, f), w.m.NewBytes+f.Bytes
	}
	w.data, w.index, w.pending, w.flushed = nil, nil, 0, time.Now()
	return w.checkClaim(ctx)
}

// finish completes the backup.
func (w *writer) finish(ctx context.Context, moment time.Time) error {
	if err := w.flush(ctx); err != nil {
		return err
	}
	if w.m.Moment = moment.UTC(); !moment.After(w.m.After) { // the clock has stepped back
		w.m.Moment = w.m.After.Add(time.Millisecond)
	}
	if w.m.Increments == 0 {
		w.m.FullBytes = w.m.NewBytes
	}
	if err := w.m.write(ctx, w.target, manifestName(w.m.Moment)); err != nil {
		return err
	}
	// A run that claims the target after this check sees the manifest, and keeps its files.
	if err := w.checkClaim(ctx); err != nil {
		return err
	}
	sizes, err := w.target.List(ctx)
	if err != nil {
		return err
	}
	return w.m.checkSizes(sizes)
}
