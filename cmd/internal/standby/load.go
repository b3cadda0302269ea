package standby

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/kringdb/kring/cmd/internal/backup"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// versionRoom is how far the versions of a standby begin above those of its source. With 10,000 writes a second to one partition,
// the source needs more than a year for half of that. Versions stay below the 2^53 of JSON readers for 8,000 switches.
const versionRoom = 1 << 40

// load gives the keys the state of a backup. It writes all keys of the backup, and then deletes those that it has not written.
func (a *applier) load(ctx context.Context) error {
	p, lost := a.look()
	base, err := a.source.Base(ctx, time.UnixMilli(p.GetLoad().GetBackupUnixMillis()))
	if err == nil {
		err = checkSource(base, a.id, p, a.Target)
	}
	if err != nil {
		return err
	}
	walk, err := base.Open(ctx)
	if err != nil {
		return err
	}
	load := p.GetLoad()
	if lost || a.reload || load.GetBackupUnixMillis() != base.Moment.UnixMilli() || !load.GetFirst() && a.before == nil {
		if load, err = a.beginLoad(ctx, base, walk); err != nil {
			return err
		}
	}
	if err := a.report(ctx, false); err != nil { // the report of beginLoad may have failed
		return err
	}
	a.Say(fmt.Sprintf("loading the backup of %s, after %d of %d partitions", backup.Stamp(base.Moment), load.GetDone(), base.Partitions))
	err = a.writeBackup(ctx, walk, int(load.GetDone()), base.Partitions)
	if err == nil && !load.GetFirst() {
		err = a.deleteSurplus(ctx)
	}
	if err == nil {
		err = a.copyTokens(ctx, base.Tokens)
	}
	if err != nil {
		return err
	}
	a.before = nil
	a.update(func(p *kringv1.StandbyProgress) {
		p.Load, p.Applied, p.MomentUnixMillis = nil, base.Place, base.Moment.UnixMilli()
	})
	if base.Tokens == nil {
		a.Say("warning: the backup has no tokens. To copy them, give the continuous backup the token of an administrator")
	}
	a.Say("the standby has loaded the backup, and now applies the changes of every second")
	return a.report(ctx, false)
}

// checkSource returns an error unless a standby with this ID and progress may follow a backup.
func checkSource(base *backup.Base, id string, p *kringv1.StandbyProgress, target string) error {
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
func (a *applier) beginLoad(ctx context.Context, base *backup.Base, walk backup.Walk) (*kringv1.StandbyProgress_Load, error) {
	p, _ := a.look()
	if p.GetApplied() != nil { // a damaged backup must not cost the state that the standby has
		err := a.eachPartition(ctx, "checking the backup", 0, base.Partitions, func(int) {}, func(ctx context.Context, id int) error {
			return walk(ctx, id, func(*record) error { return nil })
		})
		if err != nil {
			return nil, err
		}
	}
	if _, err := a.fence(ctx); err != nil {
		return nil, err
	}
	a.highest = max(a.highest, base.Highest)
	before, err := a.positions(ctx)
	if err == nil && slices.Min(before) < a.highest+versionRoom/2 {
		if err := backup.RaiseVersions(ctx, a.cluster, a.Common, a.highest+versionRoom, a.Timeout); err != nil {
			return nil, fmt.Errorf("cannot raise the versions, which needs all nodes: %w", err)
		}
		before, err = a.positions(ctx)
	}
	if err != nil {
		return nil, err
	}
	first := p.GetSource() == ""
	a.update(func(p *kringv1.StandbyProgress) {
		p.Source, p.Applied, p.Applying, p.LowestVersion, p.SourceReadOnly = base.Cluster, nil, nil, slices.Min(before), false
		p.Load = &kringv1.StandbyProgress_Load{BackupUnixMillis: base.Moment.UnixMilli(), Partitions: uint32(base.Partitions), First: first}
		p.Problem = ""
	})
	a.before, a.reload = before, false
	return &kringv1.StandbyProgress_Load{First: first}, a.report(ctx, true)
}

// writeBackup writes the keys of the backup's partitions from one on.
func (a *applier) writeBackup(ctx context.Context, walk backup.Walk, from, partitions int) error {
	fence, err := a.fence(ctx)
	if err != nil {
		return err
	}
	noteDone := func(done int) {
		a.update(func(p *kringv1.StandbyProgress) { p.Load.Done, p.Problem = uint32(done), "" })
	}
	return a.eachPartition(ctx, "loading the backup", from, partitions, noteDone, func(ctx context.Context, id int) error {
		b := batcher{send: func(batch []*record) error { return a.send(ctx, fence, batch) }}
		if err := walk(ctx, id, b.add); err != nil {
			return err
		}
		return b.flush()
	})
}

// deleteSurplus deletes the keys whose versions are from before the load. So it needs no list of the backup's keys, and the standby may
// have other partitions.
func (a *applier) deleteSurplus(ctx context.Context) error {
	fence, err := a.fence(ctx)
	if err != nil {
		return err
	}
	now, err := a.positions(ctx)
	if err != nil {
		return err
	}
	return a.eachPartition(ctx, "deleting surplus keys", 0, len(now), func(int) {}, func(ctx context.Context, id int) error {
		b := batcher{send: func(batch []*record) error { return a.send(ctx, fence, batch) }}
		req := &kringv1.ReadPageRequest{ClusterId: a.id, Partition: uint32(id), Since: a.before[id], Until: now[id]}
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
	if err := keys.UnmarshalVT(page.GetRecords()); err != nil {
		return err
	}
	for _, r := range keys.GetRecords() {
		if r.GetKind() != kringv1.BackupRecord_KIND_UNCHANGED {
			continue
		}
		if err := b.add(&record{Key: r.GetKey(), Kind: kringv1.BackupRecord_KIND_DELETED}); err != nil {
			return err
		}
	}
	return nil
}

// eachPartition calls do for the partitions from one on, for Parallel at a time. It passes noteDone the first one that is not done.
func (a *applier) eachPartition(
	ctx context.Context, phase string, from, partitions int, noteDone func(int), do func(context.Context, int) error,
) error {
	group, running := errgroup.WithContext(ctx)
	group.SetLimit(a.Parallel)
	var mu sync.Mutex
	finished, done := make([]bool, partitions), from
	for id := from; id < partitions && running.Err() == nil; id++ {
		group.Go(func() error {
			if err := do(running, id); err != nil {
				return err
			}
			mu.Lock()
			defer mu.Unlock()
			finished[id] = true
			for done < partitions && finished[done] {
				done++
			}
			noteDone(done)
			a.Progress(phase, int64(done), int64(partitions))
			return nil
		})
	}
	if err := group.Wait(); err != nil {
		return err
	}
	return context.Cause(ctx)
}
