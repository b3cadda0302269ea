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
	idleSegmentEvery = 5 * time.Minute
	checkClaimEvery  = 30 * time.Second
	// A clock may step back this far within a period. The moments then rise by a millisecond until it has caught up.
	maxStepBack = 10 * time.Second
	// witnessLasts is the default of the nodes' --history; see cut.proves.
	witnessLasts = 10 * time.Minute
)

func wake(loop chan struct{}) {
	select {
	case loop <- struct{}{}:
	default:
	}
}

// whenWoken calls do at once, and again after each wake, until do fails.
func whenWoken(ctx context.Context, woken chan struct{}, do func() error) error {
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

func (s *continuous) cutLoop(ctx context.Context) error {
	for {
		began := time.Now()
		due, interval := s.cuts.due()
		if due {
			if _, err := s.cuts.take(ctx, s.mustWrite.Swap(false), ""); err != nil {
				return err
			}
			wake(s.toRead)
		}
		if !backoff.Pause(ctx, interval-time.Since(began)) {
			return context.Cause(ctx)
		}
	}
}

func (s *continuous) readLoop(ctx context.Context) error {
	return whenWoken(ctx, s.toRead, func() error {
		more, err := s.readNext(ctx)
		if more {
			wake(s.toRead)
		}
		wake(s.toWrite)
		return err
	})
}

func (s *continuous) writeLoop(ctx context.Context) error {
	return whenWoken(ctx, s.toWrite, func() error {
		err := s.persist(ctx, s.out.flush)
		if s.begun() && s.cuts.first() != nil { // the outbox may have been full
			wake(s.toRead)
		}
		return err
	})
}

// step takes a cut, and returns when the target has it. Unless force is set, it may omit a segment without changes. A period
// must have begun. After an error, the cut still waits.
func (s *continuous) step(ctx context.Context, force bool) (*kringv1.BackupPositions, error) {
	return s.stepInto(ctx, force, "")
}

// stepInto is step, and begins a folder after the cut.
func (s *continuous) stepInto(ctx context.Context, force bool, folder string) (*kringv1.BackupPositions, error) {
	for {
		c, err := s.cuts.take(ctx, force, folder)
		for err == nil && !c.done.Load() {
			var more bool
			if more, err = s.readNext(ctx); err == nil && !more {
				err = s.out.flush(ctx)
			}
		}
		if err != nil {
			return nil, err
		}
		if !c.void {
			return c.BackupPositions, s.out.flush(ctx)
		}
	}
}

// readNext makes one request for the logs of the first waiting cut, or completes that cut. It returns false if no cut waits,
// if the outbox is full, or if no period has begun.
func (s *continuous) readNext(ctx context.Context) (bool, error) {
	s.reading.Lock()
	defer s.reading.Unlock()
	c, t := s.cuts.first(), s.tip
	if c == nil || t == nil || s.out.full() {
		return false, nil
	}
	if err := c.follow(t, s.id); err != nil {
		return false, err
	}
	ranges, err := c.missing(t.positions)
	switch {
	case c.void:
		s.cuts.finish()
		return true, nil
	case err != nil:
		return false, err
	case len(ranges) == 0:
		return true, s.complete(ctx, c)
	case knob.Reached("backup.segment-bytes", t.bytes, cmp.Or(s.segmentBytes, fileBytes)):
		return true, t.emit(&s.out, s.PublicKeys, c.GetUnixMillis(), true)
	}
	resp, err := s.cluster.ReadLogs(ctx, &kringv1.ReadLogsRequest{ClusterId: s.id, Ranges: ranges})
	if err != nil {
		return false, err
	}
	for _, page := range resp.GetPages() {
		if err := c.advance(t.positions, page); err != nil {
			return false, err
		}
		t.add(page)
	}
	return true, nil
}

// complete hands the segment of a cut to the outbox, once the tip has reached that cut.
func (s *continuous) complete(ctx context.Context, c *cut) error {
	t := s.tip
	if !t.unfinished {
		t.moment = c.GetUnixMillis() // no key has changed
	}
	fence := s.savedFence(ctx, c)
	tokens := s.tokens.newest.Load()
	if tokens != t.tokens {
		t.tokens, t.newTokens = tokens, &tokens.stored
	}
	facts := archive.CutFacts{Source: c.GetStandby().GetSourceUnixMillis(), TokenState: s.tokens.state(tokens, c.GetStandby().GetTokensStale())}
	news := fence != t.fence || t.newTokens != nil || facts != t.facts
	t.fence, t.facts, t.disks = fence, facts, archive.DisksAt(c.BackupPositions)
	s.relays.Store(facts.Source != 0)
	hasChanges := news || t.unfinished || len(t.changed) > 0
	idleSegmentDue := archive.TimeOf(t.moment).Sub(archive.TimeOf(t.written)) >= idleSegmentEvery
	if c.force || hasChanges || idleSegmentDue {
		if err := t.emit(&s.out, s.PublicKeys, c.GetUnixMillis(), false); err != nil {
			return err
		}
	}
	if c.folder != "" {
		t.emitFolder(&s.out, c.folder)
	}
	s.out.reach(t.moment)
	s.cuts.finish()
	return nil
}

// saveIdleTime makes the target show how long the last state has lasted.
func (s *continuous) saveIdleTime() error {
	s.reading.Lock()
	defer s.reading.Unlock()
	if s.tip == nil {
		return nil
	}
	return s.tip.emitIdleTime(&s.out, s.PublicKeys)
}

// cut is a cut until the continuous backup has read the logs up to it.
type cut struct {
	*kringv1.BackupPositions
	runs   map[uint64]bool // of its primaries
	force  bool            // it needs a segment, even without changes
	folder string          // begins after it; empty: none
	early  bool            // it was taken while the backup that begins the period could still make marks
	done   atomic.Bool     // it no longer waits, and no field changes

	begun     bool // follow has accepted it
	witnessed bool // the last cut was recent, and one of its primaries is still running
	void      bool // a page is of a process that may have started after the cut, and so of other disks
}

func newCut(at *kringv1.BackupPositions) *cut {
	c := &cut{BackupPositions: at, runs: make(map[uint64]bool)}
	for _, p := range at.GetPartitions() {
		c.runs[p.GetRun()] = true
	}
	return c
}

// follow makes c the cut after the tip's. It may correct the time of c.
func (c *cut) follow(t *tip, cluster string) error {
	switch back := archive.TimeOf(t.moment).Sub(archive.TimeOf(c.GetUnixMillis())); {
	case c.begun:
		return nil
	case c.GetClusterId() != cluster || len(c.GetPartitions()) != len(t.positions):
		return final{fmt.Errorf("the gateways belong to different clusters, %s and %s: check --addr", cluster, c.GetClusterId())}
	case back > maxStepBack:
		return obstaclef("the cluster's clock has stepped back by %s", back.Round(time.Second))
	}
	c.begun, c.UnixMillis = true, max(c.GetUnixMillis(), t.moment+1)
	c.witnessed = archive.TimeOf(c.GetUnixMillis()).Sub(archive.TimeOf(t.moment)) < witnessLasts &&
		slices.ContainsFunc(t.positions, func(p archive.Position) bool { return c.runs[p.DecodedMark().GetRun()] })
	return nil
}

// missing returns the ranges of the partitions that have not reached the cut, or whose new primary must give a proof.
func (c *cut) missing(positions []archive.Position) (ranges []*kringv1.LogRange, _ error) {
	for i, at := range c.GetPartitions() {
		p := &positions[i]
		if c.early && p.DecodedMark().GetSeq() > at.GetSeq() {
			if err := c.precedeMark(p, at); c.void || err != nil {
				return nil, err
			}
		}
		marked := max(p.DecodedMark().GetSeq(), p.Seq)
		switch {
		case !p.LeadsTo(at) || marked > at.GetSeq():
			return nil, obstaclef("the log of partition %d does not follow from the last segment: its disks were set back, or an operator has "+
				"overridden it", i)
		case p.Seq < at.GetSeq() || !p.SamePrimary(at):
			ranges = append(ranges, &kringv1.LogRange{Partition: uint32(i), Since: p.Seq, Until: at.GetSeq(), MarkSeq: marked})
		}
	}
	return ranges, nil
}

// precedeMark handles a cut that is older than the backup's mark. One primary has one log, so the mark moves back to the
// position. If the primary has changed, nothing proves the cut.
func (c *cut) precedeMark(p *archive.Position, at *kringv1.BackupPosition) (err error) {
	if p.Epoch != at.GetEpoch() || p.DecodedMark().GetRun() != at.GetRun() {
		c.void = true
		return nil
	}
	p.Mark, err = (&kringv1.BackupMark{Seq: p.Seq, Epoch: p.Epoch, Run: at.GetRun()}).MarshalVT()
	return err
}

// advance moves the position of a partition to the end of a page. It returns an obstacle unless the page continues it.
func (c *cut) advance(positions []archive.Position, page *kringv1.LogPage) (err error) {
	id := page.GetPartition()
	switch {
	case page.GetTrimmed():
		return obstaclef("the nodes no longer have the log of partition %d: the continuous backup was interrupted or too slow for their --history", id)
	case id >= uint32(len(positions)) || page.GetSince() != positions[id].Seq || page.GetSeq() > c.Partitions[id].GetSeq():
		return fmt.Errorf("the gateway has sent a page of partition %d that was not asked for", id)
	case !c.proves(&positions[id], page):
		return obstaclef("partition %d cannot prove that its log follows from the last segment: its primary or its disks have changed", id)
	}
	p, at := &positions[id], c.Partitions[id]
	mark := &kringv1.BackupMark{Seq: page.GetSeq(), Fingerprint: page.GetFingerprint(), Epoch: at.GetEpoch(), Run: at.GetRun()}
	if page.GetSeq() == p.Seq {
		mark.Fingerprint = cmp.Or(page.GetMarkFingerprint(), p.DecodedMark().GetFingerprint())
	}
	c.void = c.void || !c.runs[page.GetRun()]
	p.Seq, p.Epoch = page.GetSeq(), at.GetEpoch()
	p.Mark, err = mark.MarshalVT()
	return err
}

// proves reports whether the log from which a page was read continues p. Usually the fingerprints of the marked entry decide.
//
// The last entry of a quiet partition has left all logs, and a new primary has no fingerprint of it. But if disks had been set
// back since the last cut, the entry of that number would be new: the log would have it, with a later epoch. Epochs repeat only
// if all disks were set back, and a witness rules that out.
func (c *cut) proves(p *archive.Position, page *kringv1.LogPage) bool {
	mark := p.DecodedMark()
	switch {
	case mark.GetFingerprint() != 0 && page.GetMarkFingerprint() != 0:
		return mark.GetFingerprint() == page.GetMarkFingerprint()
	case !c.runs[page.GetRun()]:
		return false
	}
	return p.SamePrimary(c.Partitions[page.GetPartition()]) || c.witnessed && page.GetMarkEpoch() <= p.Epoch
}
