package standby

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/kringdb/kring/cmd/internal/backup/archive"
	"github.com/kringdb/kring/cmd/internal/backup/readback"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// checkInterval is how often an applier compares the record with the stamps without a cause. A copy that was set back may become the
// primary long after its start.
const checkInterval = time.Minute

var (
	errRecheckNeeded     = errors.New("a node has started or a recovery has run, so the keys must be checked again")
	errPromotionRecorded = errors.New("the keys of this cluster say that it was promoted, so no applier may change them: run 'kring restore TARGET " +
		"--promote' to let it take writes")
)

// verifiedState is what an applier has read in the keys, and has written since.
type verifiedState struct {
	checkedAt       time.Time             // when the applier read the keys; zero: this state no longer holds
	writeFailed     atomic.Bool           // a write has failed since then
	recoveries      uint64                // the count in FenceState before the reading
	minLoadMoment   int64                 // see reconciledProgress
	tokensMillis    int64                 // see StandbyRecord
	loadedBackup    readback.LoadedBackup // see StandbyRecord
	source          sourceSettings        // see StandbyRecord
	committedRounds []uint64              // see StandbyRecord.stamps
	stampRounds     [][]uint64            // the rounds of the stamps that each partition may have
}

// verifyStoredState takes the progress from the keys, unless nothing can have changed them since the last call.
func (a *applier) verifyStoredState(ctx context.Context) error {
	if !a.verified.writeFailed.Load() && time.Since(a.verified.checkedAt) < checkInterval && a.verified.isValidFor(a.lastFenceState()) {
		return nil
	}
	a.verified.checkedAt = time.Time{}
	e, s, err := a.readStoredState(ctx)
	if err != nil {
		return err
	}
	if a.verified.source, err = sourceSettingsOf(e.record); err != nil {
		return err
	}
	noted := a.cloneProgress()
	decided := e.record.GetPromoted()
	if decided {
		noted = e.record.GetProgress()
	}
	v := e.reconcile(noted, s)
	losesProgress := noted.GetApplied() != nil || noted.GetLoad() != nil || noted.GetSource() != v.Source
	if v.reloadReason != "" && !decided && losesProgress {
		a.Notify("warning: the standby must load a backup again, because " + v.reloadReason)
	}
	v.Recoveries = s.GetRecoveries()
	a.setProgress(v.progress)
	if decided { // clients may have written, so the keys are no proven state of the source
		return errPromotionRecorded
	}
	if err := a.reportProgress(ctx, true); err != nil {
		return err
	}
	a.verified = &verifiedState{
		checkedAt: time.Now(), recoveries: s.GetRecoveries(), minLoadMoment: v.minLoadMoment,
		stampRounds: e.stampRounds, committedRounds: make([]uint64, a.partitions), source: a.verified.source,
		tokensMillis: min(e.record.GetTokensUnixMillis(), s.GetTokensUnixMillis()),
	}
	if millis := e.record.GetLoadedUnixMillis(); millis != 0 {
		a.verified.loadedBackup = readback.LoadedBackup{Moment: archive.TimeFromMillis(millis), SeqFloorSum: e.record.GetSourceFloors()}
	}
	copy(a.verified.committedRounds, e.record.GetStamps())
	return nil
}

// readStoredState returns the state in the keys, and the coordinators' state before it.
func (a *applier) readStoredState(ctx context.Context) (*storedState, *kringv1.FenceState, error) {
	fence, err := a.ensureFence(ctx)
	if err == nil && a.partitions == 0 {
		_, err = a.positions(ctx)
	}
	if err == nil {
		err = a.reportProgress(ctx, false)
	}
	s := a.lastFenceState()
	var keys []*record
	if err == nil {
		keys, err = a.cluster.ReadStandbyRecord(ctx, fence)
	}
	if err != nil {
		return nil, nil, err
	}
	e, err := parseStoredState(keys, a.partitions, standbyIdentity{a.clusterID, a.cloneProgress().GetSource()})
	return e, s, err
}

func (v *verifiedState) isValidFor(s *kringv1.FenceState) bool {
	return !s.GetStandby().GetLost() && s.GetRecoveries() == v.recoveries
}

// confirmStillVerified returns nil if no write since the last check can have vanished.
func (a *applier) confirmStillVerified(ctx context.Context) error {
	if err := a.reportProgress(ctx, false); err != nil {
		return err
	}
	if !a.verified.isValidFor(a.lastFenceState()) {
		return errRecheckNeeded
	}
	return nil
}

// setProgress replaces the progress, but not what describes this process.
func (a *applier) setProgress(next *progress) {
	a.updateProgress(func(p *progress) {
		report, target, problem := p.Report, p.Target, p.Problem
		proto.Reset(p)
		proto.Merge(p, next)
		p.Report, p.Target, p.Problem = report, target, problem
	})
}

// saveProgress changes the progress: first in the keys, and then at the coordinators.
func (a *applier) saveProgress(ctx context.Context, change func(*progress)) error {
	next := a.cloneProgress()
	change(next)
	if err := a.writeRecord(ctx, next, false); err != nil {
		return err
	}
	a.setProgress(next)
	return a.reportProgress(ctx, false)
}

// commitWrites is saveProgress for a progress that counts the writes so far.
func (a *applier) commitWrites(ctx context.Context, change func(*progress)) error {
	if err := a.confirmStillVerified(ctx); err != nil {
		return err
	}
	for id, rounds := range a.verified.stampRounds {
		if len(rounds) == 1 {
			a.verified.committedRounds[id] = rounds[0]
		}
	}
	a.recordProblem(nil)
	return a.saveProgress(ctx, change)
}

// writeRecord gives p the next round, and writes it.
func (a *applier) writeRecord(ctx context.Context, p *progress, promoted bool) error {
	p.Round++
	r := &kringv1.StandbyRecord{
		Progress: p, Stamps: a.verified.committedRounds, TokensUnixMillis: a.verified.tokensMillis, Promoted: promoted, ClusterId: a.clusterID,
		LoadedUnixMillis: max(a.verified.loadedBackup.Moment.UnixMilli(), 0), SourceFloors: a.verified.loadedBackup.SeqFloorSum,
	}
	if err := a.verified.source.addTo(r); err != nil {
		return err
	}
	value, err := proto.Marshal(r)
	if err != nil {
		return fmt.Errorf("the record of the standby: %w", err)
	}
	fence, err := a.ensureFence(ctx)
	if err != nil {
		return err
	}
	return a.send(ctx, fence, []*record{{Key: []byte(recordKey), Value: value}})
}

// stampWrites returns the writes that give a partition the stamp of a round.
func (a *applier) stampWrites(id int, round uint64, value []byte) []*record {
	writes := []*record{{Key: stampKey(a.stampPrefixes[id], round), Value: value}}
	if a.verified.committedRounds[id] == 0 {
		writes = append(writes, &record{Key: stampKey(a.stampPrefixes[id], 0)})
	}
	for _, old := range slices.DeleteFunc(a.verified.stampRounds[id], func(old uint64) bool { return old == round }) {
		writes = append(writes, &record{Key: stampKey(a.stampPrefixes[id], old), Kind: kringv1.BackupRecord_KIND_DELETED})
	}
	a.verified.stampRounds[id] = []uint64{round}
	return writes
}
