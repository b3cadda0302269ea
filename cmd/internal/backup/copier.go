package backup

import (
	"cmp"
	"context"
	"fmt"
	"hash/crc32"
	"slices"
	"sync/atomic"
	"time"

	"github.com/kringdb/kring/cmd/internal/backup/archive"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

const (
	// defaultRoundDuration is how long a backup scans before it follows the logs. It is halved when a log was too short for that.
	defaultRoundDuration = 30 * time.Second
	maxPartitionRetries  = 8
)

// copier reads the pages of one backup; see the package comment.
type copier struct {
	cluster      archive.Cluster
	clusterID    string
	options      *TakeOptions
	pages        chan<- *copiedPage
	partitions   []partitionProgress  // one goroutine at a time uses each
	nodeStartIDs archive.NodeStartIDs // the processes when the pages were last known to be of one history
}

// partitionProgress is the progress of one partition.
type partitionProgress struct {
	archive.Position
	caughtUp bool // only the log of this run is missing
	retries  int  // how often it has lost progress
}

// run works in rounds. In the last one, the positions are exact, and every partition reaches its own through the log.
func (c *copier) run(ctx context.Context) (*kringv1.BackupPositions, error) {
	round, total := cmp.Or(c.options.roundDuration, defaultRoundDuration), len(c.partitions)
	for {
		before := c.countCaughtUp()
		at, err := retryUntilConsistent(ctx, func() (*kringv1.BackupPositions, error) {
			return requireConsistentCut(c.cluster.Positions(ctx, before == total))
		},
			func() error { return errNoConsistentCut })
		if err != nil {
			return nil, err
		}
		if at.GetClusterId() != c.clusterID || len(at.GetPartitions()) != total {
			return nil, fmt.Errorf("the gateways belong to different clusters, %s and %s: check --addr", c.clusterID, at.GetClusterId())
		}
		err = archive.InParallel(ctx, c.options.Parallel, total, func(ctx context.Context, i int) error { return c.followLog(ctx, at.Partitions[i]) })
		after := c.countCaughtUp()
		if err != nil {
			return nil, err
		}
		if after == total && !c.allRestarted(ctx) {
			return at, nil
		}
		if after == total {
			continue // choose a moment after the restart
		}
		if after < before {
			round = max(round/2, min(round, time.Second))
		}
		if err := c.copyPagesUntil(ctx, at, time.Now().Add(round)); err != nil {
			return nil, err
		}
	}
}

// allRestarted reports whether all nodes have restarted during the backup. Their disks may then have been set back. So it
// drops the pages that have no mark.
func (c *copier) allRestarted(ctx context.Context) bool {
	now := archive.FetchNodeStartIDs(ctx, c.cluster, c.options.RunOptions)
	restarted := c.nodeStartIDs.AllEnded(now)
	if len(now) > 0 {
		c.nodeStartIDs = now
	}
	for i := range c.partitions {
		if p := &c.partitions[i]; restarted && p.Mark == nil {
			p.Position, p.caughtUp = p.WithoutPages(), false
		}
	}
	return restarted
}

func (c *copier) countCaughtUp() (n int) {
	for i := range c.partitions {
		if c.partitions[i].caughtUp {
			n++
		}
	}
	return n
}

// followLog reads the log of a partition that is caught up or being scanned, up to at.
func (c *copier) followLog(ctx context.Context, at *kringv1.BackupPosition) (err error) {
	p := &c.partitions[at.GetPartition()]
	ok := p.MayPrecede(at)
	switch {
	case !ok:
		p.Position = archive.Position{Floor: at.GetSeqFloor(), Restores: ring.Epoch(at.GetEpoch()).Restores()}
	case p.Seq > 0 && !p.SamePrimary(at):
		if ok, err = c.verifyContinuity(ctx, p, at); err != nil {
			return err
		}
	}
	needsLog := func() bool { return (p.caughtUp || p.ScanFrom != nil) && p.Seq < at.GetSeq() }
	for ok && needsLog() {
		if ok, err = c.readLog(ctx, p, at, true); err != nil {
			return err
		}
	}
	if ok || !p.caughtUp {
		return nil
	}
	return p.recordRetry(at)
}

// recordRetry records that a partition has lost progress. It returns an error if that happens too often.
func (p *partitionProgress) recordRetry(at *kringv1.BackupPosition) error {
	p.caughtUp, p.retries = false, p.retries+1
	if p.retries < maxPartitionRetries {
		return nil
	}
	return fmt.Errorf("nodes drop the log of partition %d before the backup has read it: check that their disks have space, that "+
		"they do not keep restarting, and that the target is faster than the clients' writes", at.GetPartition())
}

// startOver drops the pages of a partition whose log does not provably continue them.
func (p *partitionProgress) startOver(at *kringv1.BackupPosition) error {
	p.Position = p.WithoutPages()
	return p.recordRetry(at)
}

// verifyContinuity asks another primary whether its log continues p.
func (c *copier) verifyContinuity(ctx context.Context, p *partitionProgress, at *kringv1.BackupPosition) (bool, error) {
	proven, err := p.VerifyContinuity(ctx, c.cluster, c.clusterID, at)
	switch {
	case err != nil:
		return false, err
	case !proven:
		return false, p.startOver(at)
	}
	return true, c.send(ctx, &copiedPage{position: p.Position, page: archive.Page{Partition: at.GetPartition(), Kind: archive.KindLog}})
}

// copyPagesUntil works on the partitions that are not caught up, until end.
func (c *copier) copyPagesUntil(ctx context.Context, all *kringv1.BackupPositions, end time.Time) error {
	var done atomic.Int64
	var begun atomic.Bool // every round reads at least one page
	done.Store(int64(c.countCaughtUp()))
	return archive.InParallel(ctx, c.options.Parallel, len(c.partitions), func(ctx context.Context, i int) error {
		for p := &c.partitions[i]; !p.caughtUp && (!begun.Swap(true) || time.Now().Before(end)); {
			if ok, err := c.copyNextPage(ctx, p, all.Partitions[i]); err != nil || !ok {
				return err
			}
			if p.caughtUp {
				done.Add(1)
			}
			c.options.Progress("copying", done.Load(), int64(len(c.partitions)))
		}
		return nil
	})
}

// copyNextPage reads one page: of the log if that reaches back, otherwise of a scan. It returns false if at is outdated.
func (c *copier) copyNextPage(ctx context.Context, p *partitionProgress, at *kringv1.BackupPosition) (ok bool, err error) {
	if p.Seq > 0 && p.ScanFrom == nil {
		if ok = p.Seq == at.GetSeq(); !ok {
			ok, err = c.readLog(ctx, p, at, false)
		}
		p.caughtUp = p.Seq == at.GetSeq()
		if ok || err != nil {
			return ok, err
		}
	}
	return c.readKeys(ctx, p, at)
}

// readLog reads one page of the log. It returns false if the log does not continue at p.
func (c *copier) readLog(ctx context.Context, p *partitionProgress, at *kringv1.BackupPosition, urgent bool) (bool, error) {
	resp, err := c.cluster.ReadPage(ctx, &kringv1.ReadPageRequest{
		ClusterId: c.clusterID, Partition: at.GetPartition(), Log: true, Since: p.Seq, Until: at.GetSeq(), Urgent: urgent, Mark: p.DecodedMark(),
	})
	if err != nil || resp.GetPostponed() {
		return true, err
	}
	if !p.ContinuedBy(resp) {
		return false, p.startOver(at)
	}
	if resp.GetTrimmed() {
		return false, nil
	}
	p.Seq = resp.GetPosition().GetSeq()
	return true, c.emitPage(ctx, at.GetPartition(), archive.KindLog, resp)
}

// readKeys reads one page of a scan. at is later than all pages of earlier scans. So those have the value of a key that
// is unchanged now, even if a replaced primary answers.
func (c *copier) readKeys(ctx context.Context, p *partitionProgress, at *kringv1.BackupPosition) (bool, error) {
	kind, since := archive.KindNext, p.ScanSince
	switch {
	case p.ScanFrom != nil:
	case p.Seq == 0:
		kind, since = archive.KindFull, 0
	default:
		kind, since = archive.KindDelta, p.Seq
	}
	resp, err := c.cluster.ReadPage(ctx, &kringv1.ReadPageRequest{
		ClusterId: c.clusterID, Partition: at.GetPartition(), From: p.ScanFrom, Since: since, Until: max(p.Seq, at.GetSeq()), Mark: p.DecodedMark(),
	})
	if err != nil || resp.GetPostponed() {
		return true, err
	}
	if !p.ContinuedBy(resp) {
		return false, p.startOver(at)
	}
	if kind != archive.KindNext {
		p.Seq = resp.GetPosition().GetSeq()
	}
	p.ScanFrom, p.ScanSince, p.caughtUp = nil, 0, !resp.GetMore()
	if resp.GetMore() {
		p.ScanFrom, p.ScanSince = append(slices.Clone(resp.GetLastKey()), 0), since
	}
	return true, c.emitPage(ctx, at.GetPartition(), kind, resp)
}

// emitPage moves the mark of a partition to a page, and passes the page to the writer.
func (c *copier) emitPage(ctx context.Context, partition uint32, kind string, resp *kringv1.ReadPageResponse) error {
	p := &c.partitions[partition].Position
	if err := p.AdoptMark(resp); err != nil {
		return err
	}
	data, err := archive.Pack(resp.GetRecords(), c.options.PublicKeys)
	if err != nil {
		return err
	}
	return c.send(ctx, &copiedPage{data: data, position: *p, page: archive.Page{
		Partition: partition, Kind: kind, Bytes: int64(len(data)), CRC: crc32.Checksum(data, archive.Castagnoli), Records: resp.GetCount(),
		First: slices.Clone(resp.GetFirstKey()), Last: slices.Clone(resp.GetLastKey()),
	}})
}

func (c *copier) send(ctx context.Context, s *copiedPage) error {
	select {
	case c.pages <- s:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
