package standby

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/kringdb/kring/cmd/internal/backup/archive"
	"github.com/kringdb/kring/cmd/internal/backup/readback"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

const (
	// versionMargin is how far the versions of a standby begin above those of its source, at least. With 10,000 writes a second to one
	// partition, the source needs more than a year for half of that.
	versionMargin   = 1 << 40
	loadCheckpoints = 16 // how many times a load saves its progress
	// maxFutureSkew is how far a moment may lie in the future before the source's clock counts as wrong.
	maxFutureSkew = time.Minute
)

var errNoRecord = errors.New("this standby has keys, but a recovery has lost the record of their source and moment, so the applier deletes " +
	"none: start a new standby, or promote this one with --abandon")

// backupLoad is a load that this process can continue.
type backupLoad struct {
	*readback.Base
	walk      readback.Walk
	startSeqs []uint64 // the positions of the standby when the load began; nil: it had no keys
}

// loadBackup gives the keys the state of a backup. It writes all keys of the backup, and then deletes those that it has not written.
// cause is why the segments cannot bring the keys to the newest cut; nil: the keys are not those of a cut.
func (a *applier) loadBackup(ctx context.Context, cause error) error {
	if a.activeLoad == nil || a.cloneProgress().GetLoad() == nil {
		a.endLoad()
		if err := a.openLoad(ctx, cause); err != nil {
			a.endLoad()
			return err
		}
	} else if err := a.confirmStillVerified(ctx); err != nil { // a recovery may have caused the interruption
		return err
	}
	l := a.activeLoad
	a.Notify(fmt.Sprintf("loading the backup of %s, after %d of %d partitions", archive.FormatMoment(l.BackupMoment), a.cloneProgress().GetLoad().GetDone(), l.Partitions))
	err := a.adoptSettings(ctx, cmp.Or(l.Settings, new(archive.SavedSettings)))
	if err == nil {
		err = a.writeBackup(ctx)
	}
	if err == nil && l.startSeqs != nil {
		err = a.deleteSurplus(ctx)
	}
	if err == nil {
		err = a.commitLoadProgress(ctx, func(p *progress) {
			p.Load, p.Applied, p.MomentUnixMillis, p.TokensStale = nil, l.Position, l.Moment.UnixMilli(), l.TokensStale
		})
	}
	if err == nil || errors.Is(err, archive.ErrDamaged) || errors.Is(err, fs.ErrNotExist) { // a newer backup may have replaced it
		a.endLoad()
	}
	if err != nil {
		return err
	}
	if !l.Settings.HasTokens() {
		a.Notify("warning: the backup has no tokens. To copy them, give the continuous backup the token of an administrator")
	}
	a.Notify("the standby has loaded the backup, and now applies the changes of every second")
	return nil
}

func (a *applier) endLoad() {
	if a.activeLoad == nil {
		return
	}
	if err := a.activeLoad.Close(); err != nil {
		a.Notify(fmt.Sprintf("cannot close a temporary file: %v", err))
	}
	a.activeLoad = nil
}

// commitLoadProgress commits a change of the progress during a load, which may have written to every partition.
func (a *applier) commitLoadProgress(ctx context.Context, change func(*progress)) error {
	moment := min(a.cloneProgress().GetMomentUnixMillis(), a.activeLoad.Moment.UnixMilli())
	a.verified.minLoadMoment = moment
	return a.stampAll(ctx, moment, change)
}

// openLoad chooses a state of the source that is not older than any key. It resumes a first load of that, or begins a load.
func (a *applier) openLoad(ctx context.Context, cause error) error {
	p := a.cloneProgress()
	var wanted time.Time
	if p.GetLoad().GetFirst() {
		wanted = time.UnixMilli(p.GetLoad().GetBackupUnixMillis())
	}
	base, err := a.source.Base(ctx, wanted, time.Time{})
	if err == nil {
		err = checkSource(base, a.clusterID, p, a.Target)
	}
	if err != nil {
		return err
	}
	minMoment := time.UnixMilli(max(a.verified.minLoadMoment, p.GetMomentUnixMillis()))
	wrongClock := time.Until(minMoment) > maxFutureSkew && base.Position.GetFolder() > p.GetApplied().GetFolder() // folders sort by their beginning
	if base.Moment.Before(minMoment) && !wrongClock {
		if base, err = a.source.Base(ctx, time.Time{}, minMoment); err != nil {
			return err
		}
	}
	a.activeLoad = &backupLoad{Base: base}
	if err := checkSource(base, a.clusterID, p, a.Target); err != nil {
		return err
	}
	if minMoment.UnixMilli() > 0 { // otherwise the standby has never had the keys of a moment
		if err := a.source.CheckLosses(ctx, readback.ReaderState{Cluster: p.GetSource(), Moment: minMoment, LoadedBackup: a.verified.loadedBackup}); err != nil {
			return err
		}
	}
	if a.activeLoad.walk, err = base.Open(ctx); err != nil || base.BackupMoment.Equal(wanted) {
		return err
	}
	return a.beginLoad(ctx, cause)
}

// checkSource returns an error unless a standby with this ID and progress may follow a backup.
func checkSource(base *readback.Base, id string, p *progress, target string) error {
	switch source := p.GetSource(); {
	case base.Cluster == id:
		return fmt.Errorf("%s has the backups of this very cluster: give the gateways of the standby in --addr", target)
	case source != "" && source != base.Cluster:
		return fmt.Errorf("this standby follows cluster %s in %s, but %s has the backups of cluster %s: check TARGET and --addr. "+
			"To follow another cluster, start a new standby", source, p.GetTarget(), target, base.Cluster)
	}
	return nil
}

// beginLoad does everything before the first write of a load.
func (a *applier) beginLoad(ctx context.Context, cause error) error {
	l, first := a.activeLoad, a.cloneProgress().GetSource() == ""
	var err error
	if first {
		if err = checkEmpty(ctx, a.cluster); errors.Is(err, errHasKeys) {
			err = errNoRecord
		}
	} else { // a damaged backup must not cost the keys that the standby has
		err = a.eachPartition(ctx, "checking the backup", 0, l.Partitions, l.Partitions, func(ctx context.Context, id int) error {
			return l.walk(ctx, id, func(*record) error { return nil })
		})
	}
	if err != nil {
		return err
	}
	before, err := a.raiseVersions(ctx)
	if err != nil {
		return err
	}
	if !first {
		l.startSeqs = before
	}
	if cause != nil {
		a.Notify(fmt.Sprintf("warning: %v. The standby loads the newest backup again", cause))
	}
	clear(a.verified.committedRounds)
	a.verified.loadedBackup = readback.LoadedBackup{Moment: l.BackupMoment, SeqFloorSum: l.SeqFloorSum}
	err = a.saveProgress(ctx, func(p *progress) {
		p.Source, p.Applied, p.Applying, p.LowestVersion, p.SourceReadOnly = l.Cluster, nil, nil, slices.Min(before), false
		p.Load = &kringv1.StandbyProgress_Load{BackupUnixMillis: l.BackupMoment.UnixMilli(), Partitions: uint32(l.Partitions), First: first}
	})
	if err != nil {
		return err
	}
	return a.commitLoadProgress(ctx, func(*progress) {})
}

// raiseVersions keeps the versions of the standby far above those of the source. It returns the positions after that.
func (a *applier) raiseVersions(ctx context.Context) ([]uint64, error) {
	if _, err := a.ensureFence(ctx); err != nil {
		return nil, err
	}
	a.highestSourceVersion = max(a.highestSourceVersion, a.activeLoad.HighestVersion)
	before, err := a.positions(ctx)
	if err != nil || slices.Min(before) >= a.highestSourceVersion+versionMargin/2 {
		return before, err
	}
	if err := readback.RaiseVersions(ctx, a.cluster, a.RunOptions, a.highestSourceVersion+versionMargin, a.Timeout); err != nil {
		return nil, fmt.Errorf("cannot raise the versions, which needs all nodes: %w", err)
	}
	if err := a.reportProgress(ctx, false); err != nil { // the coordinators count that as a recovery
		return nil, err
	}
	if err := a.verifyStoredState(ctx); err != nil {
		return nil, err
	}
	return a.positions(ctx)
}

// writeBackup writes the keys of the backup's partitions that are not done.
func (a *applier) writeBackup(ctx context.Context) error {
	l := a.activeLoad
	for from := int(a.cloneProgress().GetLoad().GetDone()); from < l.Partitions; {
		fence, err := a.ensureFence(ctx)
		if err != nil {
			return err
		}
		to := min(from+max(l.Partitions/loadCheckpoints, 2*a.Parallel), l.Partitions)
		err = a.eachPartition(ctx, "loading the backup", from, to, l.Partitions, func(ctx context.Context, id int) error {
			b := batcher{send: func(batch []*record) error { return a.send(ctx, fence, batch) }}
			err := l.walk(ctx, id, func(r *record) error {
				if isExcludedKey(r) {
					return nil
				}
				return b.add(r)
			})
			if err != nil {
				return err
			}
			return b.flush()
		})
		if err == nil {
			err = a.commitLoadProgress(ctx, func(p *progress) { p.Load.Done = uint32(to) })
		}
		if err != nil {
			return err
		}
		from = to
	}
	return nil
}

// deleteSurplus deletes the keys whose versions are from before the load. So it needs no list of the backup's keys, and the standby may
// have other partitions.
func (a *applier) deleteSurplus(ctx context.Context) error {
	fence, err := a.ensureFence(ctx)
	if err != nil {
		return err
	}
	now, err := a.positions(ctx)
	if err != nil {
		return err
	}
	return a.eachPartition(ctx, "deleting surplus keys", 0, len(now), len(now), func(ctx context.Context, id int) error {
		b := batcher{send: func(batch []*record) error { return a.send(ctx, fence, batch) }}
		req := &kringv1.ReadPageRequest{ClusterId: a.clusterID, Partition: uint32(id), Since: a.activeLoad.startSeqs[id], Until: now[id]}
		for more := true; more; {
			page, err := a.cluster.ReadPage(ctx, req)
			if err == nil {
				err = addSurplus(&b, page)
			}
			if err != nil {
				return err
			}
			if !page.GetPostponed() {
				more, req.From = page.GetMore(), append(slices.Clone(page.GetLastKey()), 0)
			}
		}
		return b.flush()
	})
}

func addSurplus(b *batcher, page *kringv1.ReadPageResponse) error {
	var keys kringv1.BackupRecords
	if err := keys.UnmarshalVTUnsafe(page.GetRecords()); err != nil {
		return err
	}
	for _, r := range keys.GetRecords() {
		if r.GetKind() != kringv1.BackupRecord_KIND_UNCHANGED || isExcludedKey(r) {
			continue
		}
		key := bytes.Clone(r.GetKey()) // or a batch would keep whole pages in memory
		if err := b.add(&record{Key: key, Kind: kringv1.BackupRecord_KIND_DELETED}); err != nil {
			return err
		}
	}
	return nil
}

// eachPartition calls do for the partitions from one up to another, for Parallel at a time.
func (a *applier) eachPartition(ctx context.Context, phase string, from, to, total int, do func(context.Context, int) error) error {
	group, running := errgroup.WithContext(ctx)
	group.SetLimit(a.Parallel)
	var done atomic.Int64
	for id := from; id < to && running.Err() == nil; id++ {
		group.Go(func() error {
			err := do(running, id)
			if err == nil {
				a.Progress(phase, int64(from)+done.Add(1), int64(total))
			}
			return err
		})
	}
	if err := group.Wait(); err != nil {
		return err
	}
	return context.Cause(ctx)
}
