package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"time"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

const (
	// An idle cluster gets an empty segment this often, so that the target shows that the stream has run. With the checks of the
	// claim, that makes 48 requests an hour.
	idleSegmentEvery = 5 * time.Minute
	checkClaimEvery  = 30 * time.Second
	// A clock may step back this far within a period. The moments then rise by a millisecond until it has caught up.
	maxStepBack = 10 * time.Second
	// witnessLasts is the default of the nodes' --history; see cut.proves.
	witnessLasts = 10 * time.Minute
)

// step takes a cut, and saves the changes up to it. Unless force is set, it may omit a segment without changes. It does
// nothing before a period has begun. s.mu must be held.
func (s *streamer) step(ctx context.Context, force bool) (at *kringv1.BackupPositions, _ error) {
	for reached := s.tip == nil; !reached && s.failure == nil; {
		at, s.failure = s.cluster.Cut(ctx)
		if s.failure == nil {
			reached, s.failure = s.save(ctx, at, force)
		}
	}
	return at, s.failure
}

// save reads the logs up to a cut, and writes them. It returns false if the caller must take another cut. It may correct
// the time in at.
func (s *streamer) save(ctx context.Context, at *kringv1.BackupPositions, force bool) (bool, error) {
	t := s.tip
	switch back := timeOf(t.moment).Sub(timeOf(at.GetUnixMillis())); {
	case at.GetClusterId() != s.id || len(at.GetPartitions()) != len(t.positions):
		return false, fmt.Errorf("the gateways belong to different clusters, %s and %s: check --addr", s.id, at.GetClusterId())
	case back > maxStepBack:
		return false, obstaclef("the cluster's clock has stepped back by %s", back.Round(time.Second))
	}
	at.UnixMillis = max(at.GetUnixMillis(), t.moment+1)
	s.held += (time.Duration(at.GetHeldMicros())*time.Microsecond - s.held) / 16 // so one slow hold delays no cut
	c := newCut(at, t)
	if err := s.readLogs(ctx, c); err != nil || c.void {
		return false, err
	}
	if !t.unfinished {
		t.moment = at.GetUnixMillis() // no key has changed
	}
	if force || t.unfinished || len(t.changed) > 0 || timeOf(t.moment).Sub(timeOf(t.written)) >= idleSegmentEvery {
		if err := s.write(ctx, at.GetUnixMillis(), false); err != nil {
			return false, err
		}
	}
	s.saved.Store(t.moment)
	return true, nil
}

// readLogs moves the tip to a cut. It writes the segments that become full on the way.
func (s *streamer) readLogs(ctx context.Context, c *cut) error {
	for t := s.tip; ; {
		ranges, err := c.missing(t.positions)
		if err != nil || len(ranges) == 0 {
			return err
		}
		if t.bytes >= cmp.Or(s.segmentBytes, fileBytes) {
			if err := s.write(ctx, c.GetUnixMillis(), true); err != nil {
				return err
			}
		}
		resp, err := s.cluster.ReadLogs(ctx, &kringv1.ReadLogsRequest{ClusterId: s.id, Ranges: ranges})
		if err != nil {
			return err
		}
		for _, page := range resp.GetPages() {
			if err := c.advance(t.positions, page); err != nil {
				return err
			}
			t.add(page)
		}
		if c.void {
			return nil
		}
	}
}

// write writes a segment. From time to time, it checks that readers can still find it.
func (s *streamer) write(ctx context.Context, moment int64, partial bool) error {
	t := s.tip
	if err := t.write(ctx, s.target, s.PublicKeys, moment, partial); err != nil {
		return err
	}
	if timeOf(moment).Sub(timeOf(t.checked)) < checkClaimEvery && t.count < folderSegments {
		return nil
	}
	t.checked = moment
	next := newFolderID() // sorts before the folder of a stream that takes over after the check; see catalog.path
	if err := s.claim.check(ctx); err != nil {
		return err
	}
	switch _, err := s.target.Get(ctx, t.folder.marker(), 0, 1); {
	case errors.Is(err, fs.ErrNotExist):
		return obstaclef("its segments were deleted")
	case err != nil || t.count < folderSegments:
		return err
	}
	return t.beginFolder(ctx, s.target, next)
}

// cut is a cut while the stream reads the logs up to it.
type cut struct {
	*kringv1.BackupPositions
	runs      map[uint64]bool // of its primaries
	witnessed bool            // the last cut was recent, and one of its primaries is still running
	void      bool            // a page is of a process that may have started after the cut, and so of other disks
}

func newCut(at *kringv1.BackupPositions, t *tip) *cut {
	c := &cut{BackupPositions: at, runs: make(map[uint64]bool)}
	for _, p := range at.GetPartitions() {
		c.runs[p.GetRun()] = true
	}
	c.witnessed = timeOf(at.GetUnixMillis()).Sub(timeOf(t.moment)) < witnessLasts &&
		slices.ContainsFunc(t.positions, func(p position) bool { return c.runs[p.mark().GetRun()] })
	return c
}

// missing returns the ranges of the partitions that have not reached the cut, or whose new primary must give a proof.
func (c *cut) missing(positions []position) (ranges []*kringv1.LogRange, _ error) {
	for i, at := range c.GetPartitions() {
		p := &positions[i]
		marked := max(p.mark().GetSeq(), p.Seq)
		switch {
		case !p.leadsTo(at) || marked > at.GetSeq():
			return nil, obstaclef("the log of partition %d does not continue the stream: its disks were set back, or an operator has "+
				"overridden it", i)
		case p.Seq < at.GetSeq() || !p.samePrimary(at):
			ranges = append(ranges, &kringv1.LogRange{Partition: uint32(i), Since: p.Seq, Until: at.GetSeq(), MarkSeq: marked})
		}
	}
	return ranges, nil
}

// advance moves the position of a partition to the end of a page. It returns an obstacle unless the page continues it.
func (c *cut) advance(positions []position, page *kringv1.LogPage) (err error) {
	id := page.GetPartition()
	switch {
	case page.GetTrimmed():
		return obstaclef("the nodes no longer have the log of partition %d: the stream was interrupted or too slow for their --history", id)
	case id >= uint32(len(positions)) || page.GetSince() != positions[id].Seq || page.GetSeq() > c.Partitions[id].GetSeq():
		return fmt.Errorf("the gateway has sent a page of partition %d that was not asked for", id)
	case !c.proves(&positions[id], page):
		return obstaclef("partition %d cannot prove that its log continues the stream: its primary or its disks have changed", id)
	}
	p, at := &positions[id], c.Partitions[id]
	mark := &kringv1.BackupMark{Seq: page.GetSeq(), Fingerprint: page.GetFingerprint(), Epoch: at.GetEpoch(), Run: at.GetRun()}
	if page.GetSeq() == p.Seq {
		mark.Fingerprint = cmp.Or(page.GetMarkFingerprint(), p.mark().GetFingerprint())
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
func (c *cut) proves(p *position, page *kringv1.LogPage) bool {
	mark := p.mark()
	switch {
	case mark.GetFingerprint() != 0 && page.GetMarkFingerprint() != 0:
		return mark.GetFingerprint() == page.GetMarkFingerprint()
	case !c.runs[page.GetRun()]:
		return false
	}
	return p.samePrimary(c.Partitions[page.GetPartition()]) || c.witnessed && page.GetMarkEpoch() <= p.Epoch
}
