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

// checkEvery is how often an applier compares the record with the stamps without a cause. A copy that was set back may become the
// primary long after its start.
const checkEvery = time.Minute

var (
	errRecovered = errors.New("a node has started or a recovery has run, so the keys must be checked again")
	errWritten   = errors.New("the keys of this cluster say that it was promoted, so no applier may change them: run 'kring restore TARGET " +
		"--promote' to let it take writes")
)

// proof is what an applier has read in the keys, and has written since.
type proof struct {
	at         time.Time       // when the applier read the keys; zero: the proof no longer holds
	broken     atomic.Bool     // a write has failed since then
	recoveries uint64          // as in FenceState, before the reading
	keeps      bool            // the cluster level allows a record
	least      int64           // as in verdict
	tokens     int64           // as in StandbyRecord
	loaded     readback.Loaded // as in StandbyRecord
	counted    []uint64        // as StandbyRecord.stamps
	rounds     [][]uint64      // of the stamps that each partition may have
}

// checkKeys takes the progress from the keys, unless nothing can have changed them since the last call.
func (a *applier) checkKeys(ctx context.Context) error {
	if !a.proof.broken.Load() && time.Since(a.proof.at) < checkEvery && a.proof.holds(a.known()) {
		return nil
	}
	a.proof.at = time.Time{}
	e, s, err := a.readKeys(ctx)
	if err != nil {
		return err
	}
	noted := a.look()
	decided := e.record.GetPromoted()
	if decided {
		noted = e.record.GetProgress()
	}
	v := e.judge(noted, s)
	losesProgress := noted.GetApplied() != nil || noted.GetLoad() != nil || noted.GetSource() != v.Source
	if v.doubt != "" && !decided && losesProgress {
		a.Say("warning: the standby must load a backup again, because " + v.doubt)
	}
	if keepsRecord(s) {
		v.Recoveries = s.GetRecoveries()
	}
	a.setProgress(v.progress)
	if decided { // clients may have written, so the keys are no proven state of the source
		return errWritten
	}
	if err := a.report(ctx, true); err != nil {
		return err
	}
	a.proof = &proof{
		at: time.Now(), recoveries: s.GetRecoveries(), keeps: keepsRecord(s), least: v.least, rounds: e.rounds, counted: make([]uint64, a.partitions),
		tokens: min(e.record.GetTokensUnixMillis(), s.GetTokensUnixMillis()),
	}
	if millis := e.record.GetLoadedUnixMillis(); millis != 0 {
		a.proof.loaded = readback.Loaded{Backup: archive.TimeOf(millis), Floors: e.record.GetSourceFloors()}
	}
	copy(a.proof.counted, e.record.GetStamps())
	return nil
}

// readKeys returns the evidence, and the coordinators' state before it.
func (a *applier) readKeys(ctx context.Context) (*evidence, *kringv1.FenceState, error) {
	fence, err := a.fence(ctx)
	if err == nil && a.partitions == 0 {
		_, err = a.positions(ctx)
	}
	if err == nil {
		err = a.report(ctx, false)
	}
	s := a.known()
	var keys []*record
	if err == nil && keepsRecord(s) {
		keys, err = a.cluster.ReadRecord(ctx, fence)
	}
	if err != nil {
		return nil, nil, err
	}
	e, err := readEvidence(keys, a.partitions, origin{a.id, a.look().GetSource()})
	return e, s, err
}

func (p *proof) holds(s *kringv1.FenceState) bool {
	return !s.GetStandby().GetLost() && s.GetRecoveries() == p.recoveries && keepsRecord(s) == p.keeps
}

// confirmProof returns nil if no write since the last check can have vanished.
func (a *applier) confirmProof(ctx context.Context) error {
	if err := a.report(ctx, false); err != nil {
		return err
	}
	if !a.proof.holds(a.known()) {
		return errRecovered
	}
	return nil
}

// setProgress replaces the progress, but not what describes this process.
func (a *applier) setProgress(next *progress) {
	a.update(func(p *progress) {
		report, target, problem := p.Report, p.Target, p.Problem
		proto.Reset(p)
		proto.Merge(p, next)
		p.Report, p.Target, p.Problem = report, target, problem
	})
}

// saveProgress changes the progress: first in the keys, and then at the coordinators.
func (a *applier) saveProgress(ctx context.Context, change func(*progress)) error {
	next := a.look()
	change(next)
	if err := a.writeRecord(ctx, next, false); err != nil {
		return err
	}
	a.setProgress(next)
	return a.report(ctx, false)
}

// commitWrites is saveProgress for a progress that counts the writes so far.
func (a *applier) commitWrites(ctx context.Context, change func(*progress)) error {
	if err := a.confirmProof(ctx); err != nil {
		return err
	}
	for id, rounds := range a.proof.rounds {
		if len(rounds) == 1 {
			a.proof.counted[id] = rounds[0]
		}
	}
	a.noteProblem(nil)
	return a.saveProgress(ctx, change)
}

// writeRecord gives p the next round, and writes it.
func (a *applier) writeRecord(ctx context.Context, p *progress, promoted bool) error {
	if !a.proof.keeps {
		return nil
	}
	p.Round++
	value, err := proto.Marshal(&kringv1.StandbyRecord{
		Progress: p, Stamps: a.proof.counted, TokensUnixMillis: a.proof.tokens, Promoted: promoted, ClusterId: a.id,
		LoadedUnixMillis: max(a.proof.loaded.Backup.UnixMilli(), 0), SourceFloors: a.proof.loaded.Floors,
	})
	if err != nil {
		return fmt.Errorf("the record of the standby: %w", err)
	}
	fence, err := a.fence(ctx)
	if err != nil {
		return err
	}
	return a.send(ctx, fence, []*record{{Key: []byte(recordKey), Value: value}})
}

// stamp returns the writes that give a partition the stamp of a round.
func (a *applier) stamp(id int, round uint64, value []byte) []*record {
	writes := []*record{{Key: stampKey(a.prefixes[id], round), Value: value}}
	if a.proof.counted[id] == 0 {
		writes = append(writes, &record{Key: stampKey(a.prefixes[id], 0)})
	}
	for _, old := range slices.DeleteFunc(a.proof.rounds[id], func(old uint64) bool { return old == round }) {
		writes = append(writes, &record{Key: stampKey(a.prefixes[id], old), Kind: kringv1.BackupRecord_KIND_DELETED})
	}
	a.proof.rounds[id] = []uint64{round}
	return writes
}
