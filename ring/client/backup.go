package client

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/kringdb/kring/internal/backoff"
	"github.com/kringdb/kring/internal/progress"
	"github.com/kringdb/kring/internal/role/restoring"
	"github.com/kringdb/kring/internal/wallclock"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/ringpb"
)

// Backups has the calls with which gateways serve kring backup and kring restore. In a secure cluster, they need the
// identity of a gateway or a node, and RaiseVersions needs an administrator. They retry until their context ends, so it must
// have a deadline.
type Backups struct {
	client      *Client
	useBulkConn bool // see withBulkConn
}

const (
	// backupCallTimeout limits one call to a node, so that one that hangs leaves time for its successor.
	backupCallTimeout = 5 * time.Second
	// A hold usually ends after one round trip. Its limit matters if a node fails just then, and doubles with each attempt.
	minHoldDuration, maxHoldDuration = 50 * time.Millisecond, time.Second
	// Before a hold, the nodes complete their transactions, which takes up to three syncs. New ones pause so many times as long.
	txnPauseFactor = 5
	// A continuous backup never stops asking. So after a failed hold, it pauses this many times as long as
	// transactions may have paused.
	holdBackoffFactor = 10
	// If the partition map has changed meanwhile, a handover has probably spoiled the cut. The backup then pauses only
	// as long as the nodes demand, because a join or a drain has hundreds of handovers.
	handoverBackoffFactor = 4
)

// Backups returns the calls for backups and restores.
func (c *Client) Backups() (Backups, error) {
	return Backups{client: c}, nil
}

// Note changes the coordinators' notes of backups and restores, and returns them.
func (b Backups) Note(ctx context.Context, req *kringv1.NoteBackupRequest) (*kringv1.BackupNotes, error) {
	notes, err := callWithFailover(ctx, b.client.coordinators, coordinatorAPI.NoteBackup, req, nil)
	if err == nil {
		notes.ClusterId = b.client.Table().Settings.ClusterID
	}
	return notes, err
}

// RaiseVersions makes partitions continue at higher versions. Their copies are then re-replicated from the primary.
func (b Backups) RaiseVersions(ctx context.Context, req *kringv1.RaiseVersionsRequest) (*kringv1.RaiseVersionsResponse, error) {
	return changeWithFailover(ctx, b.client.coordinators, coordinatorAPI.RaiseVersions, req)
}

// ReadPage reads keys or log entries from a partition's primary.
func (b Backups) ReadPage(ctx context.Context, req *kringv1.ReadPageRequest) (resp *kringv1.ReadPageResponse, err error) {
	if err := b.checkCluster(req.GetClusterId()); err != nil {
		return nil, err
	}
	err = b.withBulkConn().callPrimary(ctx, ring.PartitionID(req.GetPartition()), func(ctx context.Context, n kringv1.BackupServiceClient) (err error) {
		resp, err = n.ReadPage(ctx, req)
		return err
	})
	return resp, err
}

// Positions returns the position of every partition. For exact ones, all primaries hold writes for one round trip.
func (b Backups) Positions(ctx context.Context, req *kringv1.BackupPositionsRequest) (resp *kringv1.BackupPositions, err error) {
	var limit time.Duration
	err = b.retry(ctx, func(t *ring.Table) (failure *kverr.Error) {
		// No write waits for a node that is known not to answer.
		began := time.Now()
		wanted := t.Partitions
		if id, ok := (&Range{Prefix: req.GetPrefix()}).onePartition(len(wanted)); ok && !req.GetExact() {
			wanted = wanted[id : id+1]
		}
		resp, failure = b.fetchPositions(ctx, t, wanted, &kringv1.GetPositionsRequest{Stream: req.GetStream()})
		if failure != nil || !req.GetExact() {
			return failure
		}
		// With distant nodes, a limit below some round trips would only stall the writes and fail.
		limit = min(max(2*limit, minHoldDuration, 3*time.Since(began)), maxHoldDuration)
		began = time.Now()
		resp, failure = b.takeCutWithFence(ctx, t, func() (*kringv1.BackupPositions, *kverr.Error) { return b.takeCut(ctx, t, limit, req.GetStream()) })
		if failure != nil && req.GetStream() {
			held := min(time.Since(began), txnPauseDuration(limit))
			rest := holdBackoffFactor * held
			if b.client.Table().Version != t.Version {
				rest = handoverBackoffFactor * held
			}
			return kverr.Retry(failure.Code, max(failure.RetryAfter, rest), failure.Message)
		}
		return failure
	})
	if err != nil {
		return nil, err
	}
	return resp, nil
}

// txnPauseDuration returns how long transactions may pause before a hold with this limit.
func txnPauseDuration(limit time.Duration) time.Duration {
	return min(txnPauseFactor*limit, maxHoldDuration)
}

// takeCut makes one attempt to get exact positions. The primaries hold writes for at most limit.
func (b Backups) takeCut(ctx context.Context, t *ring.Table, limit time.Duration, continuous bool) (*kringv1.BackupPositions, *kverr.Error) {
	hold := &kringv1.HoldWritesRequest{Hold: rand.Uint64() | 1, Millis: uint32(limit.Milliseconds())}
	refused := b.holdWrites(ctx, t, &kringv1.HoldWritesRequest{
		Hold: hold.Hold, Millis: uint32(txnPauseDuration(limit).Milliseconds()), Decisions: true,
	})
	if refused == nil {
		refused = b.holdWrites(ctx, t, hold)
	}
	// Also after a refusal, to end the other holds.
	end := &kringv1.GetPositionsRequest{Hold: hold.Hold, Stream: continuous}
	resp, failure := b.fetchPositions(ctx, t, t.Partitions, end)
	return resp, cmp.Or(refused, failure)
}

// PauseWrites makes one attempt to begin or end a pause of the writes to a prefix, at all primaries.
func (b Backups) PauseWrites(ctx context.Context, req *kringv1.HoldWritesRequest) error {
	if failure := b.holdWrites(ctx, b.client.Table(), req); failure != nil {
		return failure
	}
	return nil
}

func (b Backups) holdWrites(ctx context.Context, t *ring.Table, req *kringv1.HoldWritesRequest) *kverr.Error {
	return b.callPrimaries(ctx, t, t.Partitions, func(ctx context.Context, n kringv1.BackupServiceClient) error {
		_, err := n.HoldWrites(ctx, req)
		return err
	})
}

// fetchPositions returns the positions of the wanted partitions, which are neighbors in t. The others have seq 0.
func (b Backups) fetchPositions(
	ctx context.Context, t *ring.Table, wanted []ring.Partition, req *kringv1.GetPositionsRequest,
) (*kringv1.BackupPositions, *kverr.Error) {
	all := &kringv1.BackupPositions{
		ClusterId: t.Settings.ClusterID, Partitions: make([]*kringv1.BackupPosition, len(t.Partitions)),
		DefaultTtls: ringpb.FromDefaultTTLs(t.Settings.DefaultTTLs), Revision: new(t.Settings.Revision),
	}
	var mu sync.Mutex
	var times []int64
	own := time.Duration(wallclock.UnixNano(time.Now())).Milliseconds()
	failure := b.callPrimaries(ctx, t, wanted, func(ctx context.Context, n kringv1.BackupServiceClient) error {
		resp, err := n.GetPositions(ctx, req)
		mu.Lock()
		defer mu.Unlock()
		times, all.HeldMicros = append(times, resp.GetUnixMillis()), max(all.HeldMicros, resp.GetHeldMicros())
		all.Disks = append(all.Disks, resp.GetDisks()...)
		b.addSettings(all, resp)
		for _, p := range resp.GetPartitions() {
			// The epoch rules out a primary that an operator has overridden, which may still have its lease.
			if known := t.Partition(ring.PartitionID(p.GetPartition())); known != nil && p.GetEpoch() >= uint64(known.Epoch) {
				all.Partitions[known.ID] = p
			}
		}
		return err
	})
	for id, p := range all.Partitions {
		if id < int(wanted[0].ID) || id > int(wanted[len(wanted)-1].ID) {
			all.Partitions[id] = &kringv1.BackupPosition{Partition: uint32(id)}
		} else if p == nil {
			return nil, cmp.Or(failure, kverr.Newf(kverr.Unavailable, "partition %d does not serve: see kring status", id))
		}
	}
	all.UnixMillis = cutTimeMillis(own, times)
	return all, failure
}

// addSettings adds the closed ranges and the default TTLs of a node's answer, which may be nil. The nodes decide about
// each write, so their state counts, even if the partition map of this client is old.
func (b Backups) addSettings(all, node *kringv1.BackupPositions) {
	closed := string(node.GetRestoring())
	if node == nil || node.Revision == nil { // a node of 0.14.0 reports neither
		closed = b.client.Table().Settings.Fence.Restoring
	} else if node.GetRevision() >= all.GetRevision() {
		all.DefaultTtls, all.Revision = node.GetDefaultTtls(), node.Revision
	}
	all.Restoring = []byte(restoring.ClosedIn(string(all.Restoring), closed))
}

// cutTimeMillis returns the moment of a cut. own is this process's time while all nodes held. The nodes' times are less exact: they
// follow heartbeats, and are read when the holds end. So their median counts only if it shows that the own clock is wrong.
func cutTimeMillis(own int64, nodes []int64) int64 {
	slices.Sort(nodes)
	if median := nodes[len(nodes)/2]; max(median-own, own-median) > maxHoldDuration.Milliseconds() {
		return median
	}
	return own
}

func (b Backups) checkCluster(id string) error {
	if own := b.client.Table().Settings.ClusterID; id != own {
		return kverr.Newf(kverr.BadRequest, "the request is for cluster %q, and this is cluster %s", id, own)
	}
	return nil
}

// withBulkConn returns b for calls with large answers.
func (b Backups) withBulkConn() Backups { return Backups{client: b.client, useBulkConn: true} }

// backupCall is one call to a node. It returns a gRPC error.
type backupCall func(ctx context.Context, n kringv1.BackupServiceClient) error

// callPrimaries calls the primaries of some partitions at the same time. It returns when all have answered or failed.
func (b Backups) callPrimaries(ctx context.Context, t *ring.Table, of []ring.Partition, call backupCall) *kverr.Error {
	leads := make(map[ring.NodeID]bool)
	for i := range of {
		leads[of[i].Primary.Node] = true
	}
	failures := make(chan *kverr.Error, len(leads))
	for id := range leads {
		go func() { failures <- b.callNode(ctx, t, id, call) }()
	}
	var first *kverr.Error
	for range leads {
		first = cmp.Or(first, <-failures)
	}
	return first
}

func (b Backups) callPrimary(ctx context.Context, id ring.PartitionID, call backupCall) error {
	return b.retry(ctx, func(t *ring.Table) *kverr.Error {
		p := t.Partition(id)
		if p == nil {
			return kverr.Newf(kverr.BadRequest, "partition %d does not exist", id)
		}
		return b.callNode(ctx, t, p.Primary.Node, call)
	})
}

func (b Backups) callNode(ctx context.Context, t *ring.Table, id ring.NodeID, call backupCall) *kverr.Error {
	m := t.Member(id)
	if m == nil {
		return kverr.Newf(kverr.Unavailable, "the address of node %s is not known yet", id)
	}
	n, failure := b.client.pool.node(m)
	if failure != nil {
		return failure
	}
	conn := n.conn
	if b.useBulkConn {
		conn = n.bulkConn
	}
	calling, cancel := progress.WithTimeout(ctx, backupCallTimeout)
	defer cancel()
	defer progress.Observe(calling, &conn.meter.Received)()
	defer conn.keepOpen(ctx, func() {})()
	if err := call(calling, kringv1.NewBackupServiceClient(conn)); err != nil {
		if errors.Is(context.Cause(calling), context.DeadlineExceeded) {
			err = context.DeadlineExceeded
		}
		e := nodeError(err)
		return kverr.Retry(e.Code, e.RetryAfter, "node "+string(id)+": "+e.Message)
	}
	return nil
}

// retry repeats an attempt with the newest partition map. When ctx ends, it returns why the attempts have failed. Its pauses
// stay short while the map changes: between two handovers, all partitions serve only briefly.
func (b Backups) retry(ctx context.Context, attempt func(t *ring.Table) *kverr.Error) error {
	var last *ring.Table
	for wait := (backoff.Backoff{Base: retryBase, Max: retryMax}); ; {
		t := b.client.Table()
		if last != nil && t.Version != last.Version {
			wait.Reset()
		}
		last = t
		failure := attempt(t)
		switch {
		case failure == nil:
			return nil
		case !kverr.Retryable(failure.Code):
			return failure
		case !backoff.Sleep(ctx, wait.NextAtLeast(failure.RetryAfter)):
			return kverr.New(kverr.Unavailable, failure.Message)
		}
	}
}
