package readback

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/kringdb/kring/cmd/internal/backup/archive"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// ErrOlder means that a target has no moment that is as new as the keys of its reader.
var ErrOlder = errors.New("is older than this standby")

// Base is a state of the source's keys that segments continue.
type Base struct {
	Cluster     string
	Backup      time.Time // with which it begins
	Moment      time.Time // of the keys
	Place       *Place    // at which its segments begin
	Partitions  int
	Highest     uint64              // of its versions
	Floors      uint64              // as in Loaded
	Tokens      *kringv1.AccessList // nil: it has none, because no administrator took it
	TokensStale bool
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
// backup. If that is older than least, the result also has the segments after it, so that no key of the reader goes back in time. If
// those end before least too, it returns ErrOlder.
func (t *Tail) Base(ctx context.Context, wanted, least time.Time) (*Base, error) {
	if err := t.relist(ctx); err != nil {
		return nil, err
	}
	m := t.base
	if wanted.UnixMilli() > 0 && !wanted.Equal(m.Moment) {
		// If that backup cannot be used, the newest one serves.
		if old, err := t.intact(ctx, wanted); err == nil && t.catalog.Sizes.LiveFolders()[old.Folder] && t.leadsToEnd(t.path(old.Folder)) {
			m = old
		}
	}
	b := &Base{
		Cluster: m.Cluster, Backup: m.Moment, Moment: archive.StateOf(m.Moment, m.Source), Place: &Place{Folder: m.Folder}, Partitions: len(m.Partitions),
		Highest: m.HighestVersion(), Floors: m.Floors(),
	}
	b.Open = func(ctx context.Context) (Walk, error) {
		whole, err := t.intact(ctx, b.Backup)
		if err != nil {
			return nil, err
		}
		r, err := newReader(ctx, t.target, whole, nil, t.RunOptions)
		if err != nil {
			return nil, err
		}
		r.spool, r.large = b.spool, semaphore.NewWeighted(1)
		return r.walkDetached, nil
	}
	var err error
	if b.Tokens, err = m.SavedTokens(t.SecretKeys); err != nil {
		return nil, err
	}
	b.TokensStale = b.Tokens == nil
	if b.Moment.Before(least) {
		if err := t.advance(ctx, b, m, least); err != nil {
			return nil, errors.Join(err, b.Close())
		}
	}
	return b, nil
}

// intact returns the manifest of a backup if the target lists all its files.
func (t *Tail) intact(ctx context.Context, moment time.Time) (*archive.Manifest, error) {
	sizes, err := archive.List(ctx, t.target)
	if err != nil {
		return nil, err
	}
	info := (&archive.Catalog{Target: t.target, Sizes: sizes}).Read(ctx, moment)
	return info.Manifest, info.Err
}

// probe is how far the segments after a backup are known to reach. A reader that waits for a moment reads each of them once.
type probe struct {
	backup time.Time
	Reading
}

// advance adds all segments after its backup to b.
func (t *Tail) advance(ctx context.Context, b *Base, m *archive.Manifest, least time.Time) (err error) {
	from := Reading{Cluster: b.Cluster, Applied: b.Place, Moment: b.Moment}
	if !t.probed.backup.Equal(b.Backup) {
		t.probed = probe{b.Backup, from}
	}
	if err := t.reach(ctx, &t.probed.Reading, least, func(*Step) error { return nil }); err != nil {
		if !errors.Is(err, ErrOlder) {
			t.probed = probe{}
		}
		return err
	}
	t.probed = probe{}
	if b.spool, err = newSpool(m, spoolBytes); err != nil {
		return err
	}
	err = t.reach(ctx, &from, least, func(s *Step) error {
		b.Tokens, b.TokensStale, b.Highest = cmp.Or(s.Tokens, b.Tokens), s.TokensStale, max(b.Highest, s.Highest)
		for _, rec := range s.Records {
			if err := b.spool.add(uint32(ring.PartitionOf(rec.Key, uint32(b.Partitions))), rec); err != nil {
				return err
			}
		}
		return nil
	})
	b.Place, b.Moment = from.Applied, from.Moment
	return err
}

// reach moves a reading to the newest cut. It returns ErrOlder if that is before least.
func (t *Tail) reach(ctx context.Context, r *Reading, least time.Time, visit func(*Step) error) error {
	for {
		moved := false
		end, err := t.follow(ctx, *r, func(s *Step) error {
			if s.Whole {
				r.Applied, r.Moment, moved = s.Toward, s.Moment, true
			}
			return visit(s)
		})
		switch r.Moment = archive.Latest(r.Moment, end.Until); {
		case err != nil || !r.Moment.Before(least):
			return err
		case !moved:
			return errors.Join(fmt.Errorf("%s %w: it ends at %s, and the standby has keys of %s", t.target, ErrOlder, archive.Stamp(r.Moment), archive.Stamp(least)),
				end.Problem)
		}
	}
}

func (r *reader) walkDetached(ctx context.Context, partition int, visit func(*record) error) error {
	return r.walk(ctx, partition, func(rec *record) (err error) {
		if len(rec.Value) < LargeValue { // a large one is most of its page
			if rec, err = archive.CloneRecord(rec); err != nil {
				return err
			}
		}
		return visit(rec)
	})
}
