package client

import (
	"cmp"
	"context"
	"sync"

	"github.com/kringdb/kring/internal/knob"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

// These bound the memory of one call of ReadLogs.
const (
	maxLogPagesBytes      = 8 << 20 // size of an answer; the last page may exceed it
	maxConcurrentLogReads = 8
)

// ReadLogs reads log entries of many partitions, with one call to each primary. If a primary's log does not reach back, it
// asks the other in-sync replicas: after a move, the log of the new replica begins at its snapshot.
func (b Backups) ReadLogs(ctx context.Context, req *kringv1.ReadLogsRequest) (*kringv1.LogPages, error) {
	if err := b.checkCluster(req.GetClusterId()); err != nil {
		return nil, err
	}
	ranges := make(map[uint32]*kringv1.LogRange)
	for _, r := range req.GetRanges() {
		if b.client.Table().Partition(ring.PartitionID(r.GetPartition())) == nil || r.GetSince() > min(r.GetUntil(), r.GetMarkSeq()) {
			return nil, kverr.Newf(kverr.BadRequest, "partition %d does not exist, or its range is not valid", r.GetPartition())
		}
		ranges[r.GetPartition()] = r
	}
	var read *logReadAttempt
	err := b.retry(ctx, func(t *ring.Table) *kverr.Error {
		read = &logReadAttempt{Backups: b, table: t, ranges: ranges, pendingRanges: req.GetRanges()}
		for turn := 0; len(read.pendingRanges) > 0; turn++ {
			read.fetchPending(ctx, turn)
		}
		if len(read.pages) > 0 || len(ranges) == 0 {
			return nil
		}
		return cmp.Or(read.failure, kverr.New(kverr.Unavailable, "the replicas have not applied these entries yet"))
	})
	if err != nil {
		return nil, err
	}
	return &kringv1.LogPages{Pages: read.pages}, nil
}

// logReadAttempt is one attempt of ReadLogs.
type logReadAttempt struct {
	Backups
	table  *ring.Table
	ranges map[uint32]*kringv1.LogRange // indexed by partition

	mu            sync.Mutex
	pendingRanges []*kringv1.LogRange
	pages         []*kringv1.LogPage
	bytes         int
	failure       *kverr.Error
}

// fetchPending sends each range in pendingRanges to one replica: in turn 0 to the primary, then to the followers.
func (l *logReadAttempt) fetchPending(ctx context.Context, turn int) {
	byNode := make(map[ring.NodeID][]*kringv1.LogRange)
	for _, r := range l.pendingRanges {
		if node, ok := nthReplica(l.table.Partition(ring.PartitionID(r.GetPartition())), turn); ok {
			byNode[node] = append(byNode[node], r)
		} else {
			l.pages = append(l.pages, &kringv1.LogPage{Partition: r.GetPartition(), Trimmed: true})
		}
	}
	l.pendingRanges = nil
	var calls sync.WaitGroup
	places := make(chan struct{}, maxConcurrentLogReads)
	for node, ranges := range byNode {
		places <- struct{}{}
		calls.Go(func() {
			defer func() { <-places }()
			l.fetchFromNode(ctx, node, ranges)
		})
	}
	calls.Wait()
}

func (l *logReadAttempt) fetchFromNode(ctx context.Context, node ring.NodeID, ranges []*kringv1.LogRange) {
	l.mu.Lock()
	full := knob.Reached("backup.answer-bytes", l.bytes, maxLogPagesBytes)
	l.mu.Unlock()
	if full {
		return
	}
	var resp *kringv1.LogPages
	failure := l.withBulkConn().callNode(ctx, l.table, node, func(ctx context.Context, n kringv1.BackupServiceClient) (err error) {
		resp, err = n.ReadLogs(ctx, &kringv1.ReadLogsRequest{Ranges: ranges})
		return err
	})
	l.mu.Lock()
	defer l.mu.Unlock()
	l.failure = cmp.Or(l.failure, failure)
	for _, p := range resp.GetPages() {
		switch {
		case p.GetTrimmed():
			l.pendingRanges = append(l.pendingRanges, l.ranges[p.GetPartition()])
		case l.bytes < knob.Value("backup.answer-bytes", maxLogPagesBytes):
			l.pages, l.bytes = append(l.pages, p), l.bytes+len(p.GetRecords())
		}
	}
}

// nthReplica returns the primary for turn 0, and then one follower after the other.
func nthReplica(p *ring.Partition, turn int) (ring.NodeID, bool) {
	if turn == 0 {
		return p.Primary.Node, true
	}
	for _, r := range p.InSync {
		if r != p.Primary {
			turn--
		}
		if turn == 0 {
			return r.Node, true
		}
	}
	return "", false
}
