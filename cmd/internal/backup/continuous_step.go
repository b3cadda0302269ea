package backup

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/kringdb/kring/cmd/internal/backup/archive"
	"github.com/kringdb/kring/internal/backoff"
	"github.com/kringdb/kring/internal/knob"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

const (
	// An idle cluster gets an empty segment this often, so that the target shows that the continuous backup has run.
	idleSegmentInterval = 5 * time.Minute
	claimCheckInterval  = 30 * time.Second
	// A clock may step back this far within a period. The moments then rise by a millisecond until it has caught up.
	maxClockStepBack = 10 * time.Second
	// nodeHistoryDuration is the default of the nodes' --history; see pendingCut.primarySurvived.
	nodeHistoryDuration = 10 * time.Minute
)

func wake(loop chan struct{}) {
	select {
	case loop <- struct{}{}:
	default:
	}
}

// runOnEachWake calls do at once, and again after each wake, until do fails.
func runOnEachWake(ctx context.Context, woken chan struct{}, do func() error) error {
	for {
		if err := do(); err != nil {
			return err
		}
		select {
		case <-woken:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

func (r *continuousRun) cutLoop(ctx context.Context) error {
	for {
		began := time.Now()
		due, interval := r.cuts.isCutDue()
		if due {
			if _, err := r.cuts.takeCut(ctx, r.forceSegment.Swap(false), ""); err != nil {
				return err
			}
			wake(r.wakeReader)
		}
		if !backoff.Sleep(ctx, interval-time.Since(began)) {
			return context.Cause(ctx)
		}
	}
}

func (r *continuousRun) readLoop(ctx context.Context) error {
	return runOnEachWake(ctx, r.wakeReader, func() error {
		more, err := r.readNext(ctx)
		if more {
			wake(r.wakeReader)
		}
		wake(r.wakeWriter)
		return err
	})
}

func (r *continuousRun) writeLoop(ctx context.Context) error {
	return runOnEachWake(ctx, r.wakeWriter, func() error {
		err := r.retry(ctx, r.outbox.flush)
		if r.inPeriod() && r.cuts.peek() != nil { // the outbox may have been full
			wake(r.wakeReader)
		}
		return err
	})
}

// saveCut takes a cut, and returns when the target has it. Unless force is set, it may omit a segment without changes. A period
// must have begun. After an error, the cut still waits.
func (r *continuousRun) saveCut(ctx context.Context, force bool) (*kringv1.BackupPositions, error) {
	return r.saveCutAndBeginFolder(ctx, force, "")
}

// saveCutAndBeginFolder is saveCut, and begins a folder after the cut.
func (r *continuousRun) saveCutAndBeginFolder(ctx context.Context, force bool, folder string) (*kringv1.BackupPositions, error) {
	for {
		c, err := r.cuts.takeCut(ctx, force, folder)
		for err == nil && !c.done.Load() {
			var more bool
			if more, err = r.readNext(ctx); err == nil && !more {
				err = r.outbox.flush(ctx)
			}
		}
		if err != nil {
			return nil, err
		}
		if !c.invalid {
			return c.BackupPositions, r.outbox.flush(ctx)
		}
	}
}

// readNext makes one request for the logs of the first waiting cut, or completes that cut. It returns false if no cut waits,
// if the outbox is full, or if no period has begun.
func (r *continuousRun) readNext(ctx context.Context) (bool, error) {
	r.cursorMu.Lock()
	defer r.cursorMu.Unlock()
	c, t := r.cuts.peek(), r.cursor
	if c == nil || t == nil || r.outbox.isFull() {
		return false, nil
	}
	if err := c.validateAfter(t, r.clusterID); err != nil {
		return false, err
	}
	ranges, err := c.missingRanges(t.positions)
	switch {
	case c.invalid:
		r.cuts.pop()
		return true, nil
	case err != nil:
		return false, err
	case len(ranges) == 0:
		return true, r.completeCut(ctx, c)
	case knob.Reached("backup.segment-bytes", t.bytes, cmp.Or(r.segmentBytes, targetFileBytes)):
		return true, t.emitSegment(&r.outbox, r.PublicKeys, c.GetUnixMillis(), true)
	}
	resp, err := r.cluster.ReadLogs(ctx, &kringv1.ReadLogsRequest{ClusterId: r.clusterID, Ranges: ranges})
	if err != nil {
		return false, err
	}
	for _, page := range resp.GetPages() {
		if err := c.advancePosition(t.positions, page); err != nil {
			return false, err
		}
		t.addPage(page)
	}
	return true, nil
}

// completeCut hands the segment of a cut to the outbox, once the cursor has reached that cut.
func (r *continuousRun) completeCut(ctx context.Context, c *pendingCut) error {
	t := r.cursor
	fence := r.fenceToSave(ctx, c)
	settings := r.settings.newest.Load().At(c.BackupPositions)
	if err := t.setSettings(settings, r.PublicKeys); err != nil {
		return err
	}
	// Logs without changes do not prove an idle time if all disks may have been set back since the last cut, or if the
	// clock may have skipped that time, which then passes with other keys after a correction.
	unchanged := !t.changedSinceCut && c.primarySurvived
	if unchanged {
		t.moment = c.GetUnixMillis()
		if t.newSettings != nil { // the moment of this cut must select its own settings
			t.moment--
		}
	}
	facts := archive.CutMetadata{
		Source:     c.GetStandby().GetSourceUnixMillis(),
		TokenState: r.settings.tokenState(settings, c.GetStandby().GetTokensStale()),
	}
	news := fence != t.fence || t.newSettings != nil || facts != t.metadata
	t.fence, t.metadata, t.disks = fence, facts, archive.DisksAt(c.BackupPositions)
	r.isStandby.Store(facts.Source != 0)
	hasChanges := news || !unchanged || len(t.changedPartitions) > 0
	idleSegmentDue := archive.TimeFromMillis(t.moment).Sub(archive.TimeFromMillis(t.lastSegmentMoment)) >= idleSegmentInterval
	if c.forceSegment || hasChanges || idleSegmentDue {
		if err := t.emitSegment(&r.outbox, r.PublicKeys, c.GetUnixMillis(), false); err != nil {
			return err
		}
	}
	if c.newFolder != "" {
		t.emitFolder(&r.outbox, c.newFolder)
	}
	r.outbox.setLatestMoment(t.moment)
	r.cuts.pop()
	return nil
}

// saveIdleTime makes the target show how long the last state has lasted.
func (r *continuousRun) saveIdleTime() error {
	r.cursorMu.Lock()
	defer r.cursorMu.Unlock()
	if r.cursor == nil {
		return nil
	}
	return r.cursor.emitIdleTime(&r.outbox, r.PublicKeys)
}

// pendingCut is a cut until the continuous backup has read the logs up to it.
type pendingCut struct {
	*kringv1.BackupPositions
	primaryRunIDs  map[uint64]bool
	forceSegment   bool        // it needs a segment, even without changes
	newFolder      string      // the folder that begins after it; empty: none
	baseIncomplete bool        // it was taken while the backup that begins the period could still make marks
	done           atomic.Bool // it no longer waits, and no field changes

	validated       bool // validateAfter has accepted it
	primarySurvived bool // the last cut was recent, and one of its primaries is still running
	invalid         bool // a page is of a process that may have started after the cut, and so of other disks
}

func newPendingCut(at *kringv1.BackupPositions) *pendingCut {
	c := &pendingCut{BackupPositions: at, primaryRunIDs: make(map[uint64]bool)}
	for _, p := range at.GetPartitions() {
		c.primaryRunIDs[p.GetRun()] = true
	}
	return c
}

// validateAfter makes c the cut after the cursor's. It may correct the time of c.
func (c *pendingCut) validateAfter(t *logCursor, cluster string) error {
	switch back := archive.TimeFromMillis(t.moment).Sub(archive.TimeFromMillis(c.GetUnixMillis())); {
	case c.validated:
		return nil
	case c.GetClusterId() != cluster || len(c.GetPartitions()) != len(t.positions):
		return permanentError{fmt.Errorf("the gateways belong to different clusters, %s and %s: check --addr", cluster, c.GetClusterId())}
	case back > maxClockStepBack:
		return continuityErrorf("the cluster's clock has stepped back by %s", back.Round(time.Second))
	}
	c.validated, c.UnixMillis = true, max(c.GetUnixMillis(), t.moment+1)
	c.primarySurvived = archive.TimeFromMillis(c.GetUnixMillis()).Sub(archive.TimeFromMillis(t.moment)) < nodeHistoryDuration &&
		slices.ContainsFunc(t.positions, func(p archive.Position) bool { return c.primaryRunIDs[p.DecodedMark().GetRun()] })
	return nil
}

// missingRanges returns the ranges of the partitions that have not reached the cut, or whose new primary must give a proof.
func (c *pendingCut) missingRanges(positions []archive.Position) (ranges []*kringv1.LogRange, _ error) {
	for i, at := range c.GetPartitions() {
		p := &positions[i]
		if c.baseIncomplete && p.DecodedMark().GetSeq() > at.GetSeq() {
			if err := c.rewindMark(p, at); c.invalid || err != nil {
				return nil, err
			}
		}
		marked := max(p.DecodedMark().GetSeq(), p.Seq)
		switch {
		case !p.MayPrecede(at) || marked > at.GetSeq():
			return nil, continuityErrorf("the log of partition %d does not follow from the last segment: its disks were set back, or an operator has "+
				"overridden it", i)
		case p.Seq < at.GetSeq() || !p.SamePrimary(at):
			ranges = append(ranges, &kringv1.LogRange{Partition: uint32(i), Since: p.Seq, Until: at.GetSeq(), MarkSeq: marked})
		}
	}
	return ranges, nil
}

// rewindMark handles a cut that is older than the backup's mark. One primary has one log, so the mark moves back to the
// position. If the primary has changed, nothing proves the cut.
func (c *pendingCut) rewindMark(p *archive.Position, at *kringv1.BackupPosition) (err error) {
	if p.Epoch != at.GetEpoch() || p.DecodedMark().GetRun() != at.GetRun() {
		c.invalid = true
		return nil
	}
	p.Mark, err = (&kringv1.BackupMark{Seq: p.Seq, Epoch: p.Epoch, Run: at.GetRun()}).MarshalVT()
	return err
}

// advancePosition moves the position of a partition to the end of a page. It returns a continuityError unless the page
// continues it.
func (c *pendingCut) advancePosition(positions []archive.Position, page *kringv1.LogPage) (err error) {
	id := page.GetPartition()
	switch {
	case page.GetTrimmed():
		return continuityErrorf("the nodes no longer have the log of partition %d: its only copy has moved, "+
			"or the continuous backup was interrupted or too slow for their --history", id)
	case id >= uint32(len(positions)) || page.GetSince() != positions[id].Seq || page.GetSeq() > c.Partitions[id].GetSeq():
		return fmt.Errorf("the gateway has sent a page of partition %d that was not asked for", id)
	case !c.provesContinuity(&positions[id], page):
		return continuityErrorf("partition %d cannot prove that its log follows from the last segment: its primary or its disks have changed", id)
	}
	p, at := &positions[id], c.Partitions[id]
	mark := &kringv1.BackupMark{Seq: page.GetSeq(), Fingerprint: page.GetFingerprint(), Epoch: at.GetEpoch(), Run: at.GetRun()}
	if page.GetSeq() == p.Seq {
		mark.Fingerprint = cmp.Or(page.GetMarkFingerprint(), p.DecodedMark().GetFingerprint())
	}
	c.invalid = c.invalid || !c.primaryRunIDs[page.GetRun()]
	p.Seq, p.Epoch = page.GetSeq(), at.GetEpoch()
	p.Mark, err = mark.MarshalVT()
	return err
}

// provesContinuity reports whether the log from which a page was read continues p. Usually the fingerprints of the marked entry decide.
//
// The last entry of a quiet partition has left all logs, and a new primary has no fingerprint of it. But if disks had been set
// back since the last cut, the entry of that number would be new: the log would have it, with a later epoch. Epochs repeat only
// if all disks were set back, and a surviving primary rules that out.
func (c *pendingCut) provesContinuity(p *archive.Position, page *kringv1.LogPage) bool {
	mark := p.DecodedMark()
	switch {
	case mark.GetFingerprint() != 0 && page.GetMarkFingerprint() != 0:
		return mark.GetFingerprint() == page.GetMarkFingerprint()
	case !c.primaryRunIDs[page.GetRun()]:
		return false
	}
	return p.SamePrimary(c.Partitions[page.GetPartition()]) || c.primarySurvived && page.GetMarkEpoch() <= p.Epoch
}
