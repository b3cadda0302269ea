package standby

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/proto"

	"github.com/kringdb/kring/cmd/internal/backup/readback"
	"github.com/kringdb/kring/internal/knob"
	"github.com/kringdb/kring/internal/ownkeys"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

const (
	maxBatchKeys    = 8192
	maxBatchBytes   = 1 << 20 // the last record may exceed it
	maxProblemBytes = 512
	// targetReplicationTimeout is how long a copy of a target may lack segments that lead to a backup which it has.
	// The replication of an S3 bucket may take 15 minutes.
	targetReplicationTimeout = 20 * time.Minute
)

type record = kringv1.BackupRecord

// errVersionsTooClose means that an ETag of the source could match a key of the standby.
var errVersionsTooClose = errors.New("the versions of the source approach those of this cluster")

// applier brings a standby to the newest cut of its source. After an error, it continues where it was. state.go has its states.
type applier struct {
	Options
	*writeLease
	source        Source
	clusterID     string // the standby's ID
	partitions    uint32 // the standby's count; 0: not known yet
	stampPrefixes []string

	verified             *verifiedState
	activeLoad           *backupLoad  // nil: this process has begun no load
	earlyDeletes         earlyDeletes // the deletes that stateDiskFull has applied
	highestSourceVersion uint64       // the highest that this process has seen
	lastChangeTime       time.Time    // when a step last had keys
}

func newApplier(lease *writeLease, source Source, o Options) *applier {
	return &applier{Options: o, writeLease: lease, source: source, clusterID: lease.state.GetClusterId(), verified: new(verifiedState), lastChangeTime: time.Now()}
}

func readerStateOf(p *progress) readback.ReaderState {
	return readback.ReaderState{Cluster: p.GetSource(), Applied: p.GetApplied(), Applying: p.GetApplying(), Moment: time.UnixMilli(p.GetMomentUnixMillis())}
}

func (a *applier) applySegments(ctx context.Context) (problem, _ error) {
	from := readerStateOf(a.cloneProgress())
	from.LoadedBackup = a.verified.loadedBackup
	if a.mode == ring.FenceStandby { // a promotion takes the target as it is
		from.GapTimeout = targetReplicationTimeout
	}
	end, err := a.source.Follow(ctx, from, func(s *readback.Step) error { return a.applyStep(ctx, s) })
	if err == nil {
		err = a.mirrorClosedRanges(ctx) // also after a load, and after a process that was killed before it
	}
	if err != nil {
		return nil, err
	}
	// The standby has begun below clusterlevel.StandbyRecord.
	if slices.Contains(a.verified.committedRounds, 0) {
		if err := a.saveProgress(ctx, func(*progress) {}); err != nil {
			return nil, err
		}
		if err := a.stampAll(ctx, a.cloneProgress().GetMomentUnixMillis(), func(*progress) {}); err != nil {
			return nil, err
		}
	}
	if p := a.cloneProgress(); end.IdleUntil.UnixMilli() > p.GetMomentUnixMillis() || end.HasLaterData && p.GetSourceReadOnly() {
		err = a.saveProgress(ctx, func(p *progress) {
			p.MomentUnixMillis, p.SourceReadOnly = max(p.MomentUnixMillis, end.IdleUntil.UnixMilli()), p.SourceReadOnly && !end.HasLaterData
		})
	}
	return end.Problem, err
}

// applyStep applies a step.
func (a *applier) applyStep(ctx context.Context, s *readback.Step) error {
	a.highestSourceVersion = max(a.highestSourceVersion, s.HighestVersion)
	if a.highestSourceVersion+ring.OverrideGap >= a.cloneProgress().GetLowestVersion() { // the gap covers the writes that no segment has
		return errVersionsTooClose
	}
	if err := a.applyRecords(ctx, s, a.earlyDeletes.dropSupersededWrites(a.cloneProgress(), s.Records)); err != nil || !s.CompletesCut {
		return err
	}
	a.earlyDeletes = earlyDeletes{}
	err := a.commitWrites(ctx, func(p *progress) {
		p.Applied, p.Applying, p.MomentUnixMillis, p.SourceReadOnly, p.TokensStale = s.TargetCut, nil, s.Moment.UnixMilli(), s.ReadOnly, s.TokensStale
	})
	if err != nil {
		return err
	}
	return a.mirrorClosedRanges(ctx)
}

// applyRecords takes over the settings, and writes some records of a step. It first records how far the step
// reaches, so that a later process knows which keys may have changed.
func (a *applier) applyRecords(ctx context.Context, s *readback.Step, records []*record) error {
	if records = slices.DeleteFunc(records, isExcludedKey); len(records) == 0 && s.Settings == nil {
		return nil
	}
	if len(records) > 0 {
		a.lastChangeTime = time.Now()
	}
	if err := a.saveProgress(ctx, func(p *progress) { p.Applying = s.TargetCut }); err != nil {
		return err
	}
	if err := a.adoptSettings(ctx, s.Settings); err != nil {
		return err
	}
	moment := a.cloneProgress().GetMomentUnixMillis()
	if s.CompletesCut {
		moment = s.Moment.UnixMilli()
	}
	return a.writeAndStamp(ctx, records, moment, false)
}

// isExcludedKey reports whether a key of the source is not copied. Redis's messages end with their delivery, and a write would deliver
// them again. The source may have the record of a standby too.
func isExcludedKey(r *record) bool {
	return bytes.HasPrefix(r.GetKey(), []byte(ownkeys.MessagesPrefix)) || bytes.HasPrefix(r.GetKey(), []byte(ownkeys.StandbyPrefix))
}

// stampAll stamps every partition, and commits a change of the progress.
func (a *applier) stampAll(ctx context.Context, moment int64, change func(*progress)) error {
	if err := a.writeAndStamp(ctx, nil, moment, true); err != nil {
		return err
	}
	return a.commitWrites(ctx, change)
}

// writeAndStamp applies records of different keys, of a moment. It sends those of a partition together and in order, so that readers rarely
// see half of a collection, and the stamp comes last. It stamps only the partitions with records, or all.
func (a *applier) writeAndStamp(ctx context.Context, records []*record, moment int64, all bool) error {
	fence, err := a.ensureFence(ctx)
	if err != nil {
		return err
	}
	p := a.cloneProgress()
	p.MomentUnixMillis, p.Target, p.Problem = moment, "", ""
	stamp, err := proto.Marshal(&kringv1.StandbyRecord{Progress: p, ClusterId: a.clusterID})
	if err != nil {
		return err
	}
	byPartition := make([][]*record, a.partitions)
	for _, r := range records {
		id := ring.PartitionOf(r.GetKey(), a.partitions)
		byPartition[id] = append(byPartition[id], r)
	}
	lanes := make([][]*record, a.Parallel)
	for id, own := range byPartition {
		if all || len(own) > 0 {
			own = append(own, a.stampWrites(id, p.GetRound(), stamp)...)
		}
		lanes[id%len(lanes)] = append(lanes[id%len(lanes)], own...)
	}
	group, running := errgroup.WithContext(ctx)
	for _, lane := range lanes {
		group.Go(func() error {
			b := batcher{send: func(batch []*record) error { return a.send(running, fence, batch) }}
			for _, r := range lane {
				if err := b.add(r); err != nil {
					return err
				}
			}
			return b.flush()
		})
	}
	a.verified.minLoadMoment = max(a.verified.minLoadMoment, moment)
	return group.Wait()
}

func (a *applier) send(ctx context.Context, fence uint64, batch []*record) error {
	err := a.cluster.ApplyChanges(ctx, &kringv1.ApplyChangesRequest{ClusterId: a.clusterID, Fence: fence, Records: batch})
	if err != nil {
		a.invalidateFence()
		a.verified.writeFailed.Store(true)
	}
	return err
}

// positions returns the last entry of each partition of the standby.
func (a *applier) positions(ctx context.Context) (seqs []uint64, _ error) {
	at, err := a.cluster.Positions(ctx, false)
	if err != nil {
		return nil, err
	}
	if at.GetClusterId() != a.clusterID {
		return nil, fmt.Errorf("the gateways belong to different clusters, %s and %s: check --addr", a.clusterID, at.GetClusterId())
	}
	for _, p := range at.GetPartitions() {
		seqs = append(seqs, p.GetSeq())
	}
	if a.partitions == 0 {
		a.partitions, a.stampPrefixes = uint32(len(seqs)), stampPrefixes(uint32(len(seqs)))
	}
	return seqs, nil
}

// recordProblem makes the next report show why the standby cannot advance. err may be nil.
func (a *applier) recordProblem(err error) {
	var text string
	if err != nil {
		text, _, _ = strings.Cut(err.Error(), "\n")
	}
	a.updateProgress(func(p *progress) {
		p.Problem = strings.ToValidUTF8(text[:min(len(text), maxProblemBytes)], "")
	})
}

// batcher divides records into requests.
type batcher struct {
	send    func([]*record) error
	records []*record
	bytes   int
}

func (b *batcher) add(r *record) error {
	b.records, b.bytes = append(b.records, r), b.bytes+r.SizeVT()
	if !knob.Reached("standby.batch-keys", len(b.records), maxBatchKeys) && b.bytes < maxBatchBytes {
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
