package standby

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/kringdb/kring/cmd/internal/backup"
	"github.com/kringdb/kring/internal/ownkeys"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

const (
	batchKeys       = 8192
	batchBytes      = 1 << 20 // the last record may exceed it
	maxProblemBytes = 512
)

type record = kringv1.BackupRecord

// errVersions means that an ETag of the source could match a key of the standby.
var errVersions = errors.New("the versions of the source approach those of this cluster")

// applier brings a standby to the newest cut of its source. After an error, it continues where it was.
type applier struct {
	Options
	*hold
	source     Source
	id         string // of the standby
	partitions uint32 // likewise; 0: not known yet

	reload  bool     // the segments cannot bring the keys to the newest cut
	highest uint64   // of the source's versions that this process has seen
	before  []uint64 // the positions of the standby when this process began a load; nil: it has begun none
}

func newApplier(h *hold, source Source, o Options) *applier {
	return &applier{Options: o, hold: h, source: source, id: h.state.GetClusterId()}
}

// catchUp applies all cuts that the target has. Unless it returns an error, the keys then have exactly the state of one cut.
// problem says why that may not be the newest one.
func (a *applier) catchUp(ctx context.Context) (problem, err error) {
	problem, err = a.pass(ctx)
	if errors.Is(err, backup.ErrGap) || errors.Is(err, errVersions) || errors.Is(err, errLost) {
		a.Say(fmt.Sprintf("warning: %v. The standby loads the newest backup again", err))
		a.reload = true
		problem, err = a.pass(ctx)
	}
	return problem, err
}

func (a *applier) pass(ctx context.Context) (problem, _ error) {
	if p, lost := a.look(); lost || a.reload || p.GetLoad() != nil || p.GetApplied() == nil {
		if err := a.load(ctx); err != nil {
			return nil, err
		}
	}
	p, _ := a.look()
	from := backup.Reading{Cluster: p.GetSource(), Applied: p.GetApplied(), Applying: p.GetApplying(), Moment: time.UnixMilli(p.GetMomentUnixMillis())}
	end, err := a.source.Follow(ctx, from, func(s *backup.Step) error { return a.step(ctx, s) })
	if err == nil && !end.Until.IsZero() {
		a.update(func(p *kringv1.StandbyProgress) { p.MomentUnixMillis = max(p.MomentUnixMillis, end.Until.UnixMilli()) })
	}
	return end.Problem, err
}

// step applies a step. The coordinators first learn how far it reaches, so that a later process knows which keys may have changed.
func (a *applier) step(ctx context.Context, s *backup.Step) error {
	a.highest = max(a.highest, s.Highest)
	switch p, lost := a.look(); {
	case lost:
		return errLost
	case a.highest+ring.OverrideGap >= p.GetLowestVersion(): // the gap covers the writes that no segment has
		return errVersions
	}
	a.update(func(p *kringv1.StandbyProgress) { p.Applying = s.Toward })
	if len(s.Records) > 0 || s.Tokens != nil {
		if err := a.report(ctx, false); err != nil {
			return err
		}
	}
	if err := a.copyTokens(ctx, s.Tokens); err != nil {
		return err
	}
	if err := a.write(ctx, s.Records); err != nil || !s.Whole {
		return err
	}
	a.update(func(p *kringv1.StandbyProgress) {
		p.Applied, p.Applying, p.MomentUnixMillis, p.SourceReadOnly, p.Problem = s.Toward, nil, s.Moment.UnixMilli(), s.ReadOnly, ""
	})
	return a.report(ctx, false)
}

// write applies records of different keys. It sends those of a partition together, so that readers rarely see half of a collection.
func (a *applier) write(ctx context.Context, records []*record) error {
	if len(records) == 0 {
		return nil
	}
	fence, err := a.fence(ctx)
	if err == nil && a.partitions == 0 {
		_, err = a.positions(ctx)
	}
	if err != nil {
		return err
	}
	byPartition := make([][]*record, a.partitions)
	for _, r := range records {
		id := ring.PartitionOf(r.GetKey(), a.partitions)
		byPartition[id] = append(byPartition[id], r)
	}
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(a.Parallel)
	b := batcher{send: func(batch []*record) error {
		group.Go(func() error { return a.send(ctx, fence, batch) })
		return context.Cause(ctx)
	}}
	for _, r := range slices.Concat(byPartition...) {
		if err = b.add(r); err != nil {
			break
		}
	}
	err = cmp.Or(err, b.flush())
	return cmp.Or(group.Wait(), err)
}

func (a *applier) send(ctx context.Context, fence uint64, batch []*record) error {
	err := a.cluster.ApplyChanges(ctx, &kringv1.ApplyChangesRequest{ClusterId: a.id, Fence: fence, Records: batch})
	if err != nil {
		a.spoil()
	}
	return err
}

// positions returns the last entry of each partition of the standby.
func (a *applier) positions(ctx context.Context) (seqs []uint64, _ error) {
	at, err := a.cluster.Positions(ctx, false)
	if err != nil {
		return nil, err
	}
	if at.GetClusterId() != a.id {
		return nil, fmt.Errorf("the gateways belong to different clusters, %s and %s: check --addr", a.id, at.GetClusterId())
	}
	for _, p := range at.GetPartitions() {
		seqs = append(seqs, p.GetSeq())
	}
	a.partitions = uint32(len(seqs))
	return seqs, nil
}

// noteProblem makes the next report show why the standby cannot advance. err may be nil.
func (a *applier) noteProblem(err error) {
	var text string
	if err != nil {
		text, _, _ = strings.Cut(err.Error(), "\n")
	}
	a.update(func(p *kringv1.StandbyProgress) {
		p.Problem = strings.ToValidUTF8(text[:min(len(text), maxProblemBytes)], "")
	})
}

// batcher divides records into requests.
type batcher struct {
	send    func([]*record) error
	records []*record
	bytes   int
}

// add leaves out Redis's messages: they end with their delivery, and a write would deliver them again.
func (b *batcher) add(r *record) error {
	if bytes.HasPrefix(r.GetKey(), []byte(ownkeys.Messages)) {
		return nil
	}
	b.records, b.bytes = append(b.records, r), b.bytes+r.SizeVT()
	if len(b.records) < batchKeys && b.bytes < batchBytes {
		return nil
	}
	return b.flush()
}

func (b *batcher) flush() error {
	batch := b.records
	if len(batch) == 0 {
		return nil
	}
	b.records, b.bytes = nil, 0
	return b.send(batch)
}
