package readback

import (
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/kringdb/kring/cmd/internal/backup/archive"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// ErrTargetTooOld means that a target has no moment that is as new as the keys of its reader.
var ErrTargetTooOld = errors.New("is older than this standby")

// Base is a state of the source's keys that segments continue.
type Base struct {
	Cluster        string
	BackupMoment   time.Time        // the backup with which it begins
	Moment         time.Time        // the moment of the keys
	Position       *SegmentPosition // where its segments begin
	Partitions     int
	HighestVersion uint64
	SeqFloorSum    uint64                 // see LoadedBackup
	Settings       *archive.SavedSettings // nil: it has none
	TokensStale    bool
	// Open checks the backup's files. walk passes each key of a partition to visit, which may keep it. It is safe for concurrent use.
	Open func(ctx context.Context) (walk Walk, err error)

	spool *spool // the changes after the backup; nil: none
}

// Walk reads the keys of one partition.
type Walk func(ctx context.Context, partition int, visit func(*kringv1.BackupRecord) error) error

// Close deletes the temporary files. b may be nil.
func (b *Base) Close() error {
	if b == nil || b.spool == nil {
		return nil
	}
	return b.spool.close()
}

// Base returns the backup of the moment wanted if segments lead from it to the newest moment. Otherwise it returns the newest such
// backup. If that is older than minMoment, the result also has the segments after it, so that no key of the reader
// goes back in time. If those end before minMoment too, it returns ErrTargetTooOld.
func (t *Tail) Base(ctx context.Context, wanted, minMoment time.Time) (*Base, error) {
	if err := t.relist(ctx); err != nil {
		return nil, err
	}
	m := t.base
	if wanted.UnixMilli() > 0 && !wanted.Equal(m.Moment) {
		// If that backup cannot be used, the newest one serves.
		if old, err := t.intactManifest(ctx, wanted); err == nil && t.catalog.Listing.UnprunedFolders()[old.Folder] && t.leadsToEnd(t.rangesFrom(old.Folder)) {
			m = old
		}
	}
	b := &Base{
		Cluster: m.Cluster, BackupMoment: m.Moment, Moment: archive.DataMoment(m.Moment, m.Source), Position: &SegmentPosition{Folder: m.Folder}, Partitions: len(m.Partitions),
		HighestVersion: m.HighestVersion(), SeqFloorSum: m.SeqFloorSum(),
	}
	b.Open = func(ctx context.Context) (Walk, error) {
		whole, err := t.intactManifest(ctx, b.BackupMoment)
		if err != nil {
			return nil, err
		}
		r, err := newReader(ctx, t.target, whole, nil, t.RunOptions)
		if err != nil {
			return nil, err
		}
		r.spool, r.largePageSlots = b.spool, semaphore.NewWeighted(1)
		return r.walkCloned, nil
	}
	var err error
	if b.Settings, err = m.ReadSettings(t.SecretKeys); err != nil {
		return nil, err
	}
	b.TokensStale = !b.Settings.HasTokens()
	if b.Moment.Before(minMoment) {
		if err := t.extendBase(ctx, b, m, minMoment); err != nil {
			return nil, errors.Join(err, b.Close())
		}
	}
	return b, nil
}

// intactManifest returns the manifest of a backup if the target lists all its files.
func (t *Tail) intactManifest(ctx context.Context, moment time.Time) (*archive.Manifest, error) {
	sizes, err := archive.List(ctx, t.target)
	if err != nil {
		return nil, err
	}
	info := (&archive.Catalog{Target: t.target, Listing: sizes}).ReadSummary(ctx, moment)
	return info.Manifest, info.Err
}

// reachProbe is how far the segments after a backup are known to reach. A reader that waits for a moment reads each of them once.
type reachProbe struct {
	backup time.Time
	ReaderState
}

// extendBase adds all segments after its backup to b.
func (t *Tail) extendBase(ctx context.Context, b *Base, m *archive.Manifest, minMoment time.Time) (err error) {
	from := ReaderState{Cluster: b.Cluster, Applied: b.Position, Moment: b.Moment}
	if !t.lastProbe.backup.Equal(b.BackupMoment) {
		t.lastProbe = reachProbe{b.BackupMoment, from}
	}
	if err := t.followUntil(ctx, &t.lastProbe.ReaderState, minMoment, func(*Step) error { return nil }); err != nil {
		if !errors.Is(err, ErrTargetTooOld) {
			t.lastProbe = reachProbe{}
		}
		return err
	}
	t.lastProbe = reachProbe{}
	if b.spool, err = newSpool(m, spoolBytes); err != nil {
		return err
	}
	err = t.followUntil(ctx, &from, minMoment, func(s *Step) error {
		b.Settings, b.TokensStale = b.Settings.Then(s.Settings), s.TokensStale
		b.HighestVersion = max(b.HighestVersion, s.HighestVersion)
		for _, rec := range s.Records {
			if err := b.spool.add(uint32(ring.PartitionOf(rec.Key, uint32(b.Partitions))), rec); err != nil {
				return err
			}
		}
		return nil
	})
	b.Position, b.Moment = from.Applied, from.Moment
	return err
}

// followUntil advances r to the newest cut. It returns ErrTargetTooOld if that is before minMoment.
func (t *Tail) followUntil(ctx context.Context, r *ReaderState, minMoment time.Time, visit func(*Step) error) error {
	for {
		moved := false
		end, err := t.follow(ctx, *r, func(s *Step) error {
			if s.CompletesCut {
				r.Applied, r.Moment, moved = s.TargetCut, s.Moment, true
			}
			return visit(s)
		})
		switch r.Moment = archive.Latest(r.Moment, end.IdleUntil); {
		case err != nil || !r.Moment.Before(minMoment):
			return err
		case !moved:
			return errors.Join(fmt.Errorf("%s %w: it ends at %s, and the standby has keys of %s", t.target, ErrTargetTooOld, archive.FormatMoment(r.Moment), archive.FormatMoment(minMoment)),
				end.Problem)
		}
	}
}

func (r *reader) walkCloned(ctx context.Context, partition int, visit func(*record) error) error {
	return r.walk(ctx, partition, func(rec *record) (err error) {
		if len(rec.Value) < LargeValueBytes { // a large one is most of its page
			if rec, err = archive.CloneRecord(rec); err != nil {
				return err
			}
		}
		return visit(rec)
	})
}
