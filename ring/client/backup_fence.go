package client

import (
	"cmp"
	"context"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/kringdb/kring/internal/knob"
	"github.com/kringdb/kring/internal/ownkeys"
	"github.com/kringdb/kring/internal/role"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

// ErrReadOnly is the error of a write to a cluster that is read-only, or a standby. The write was not applied.
var ErrReadOnly error = kverr.New(kverr.ReadOnly, "")

const (
	maxConcurrentApplies = 256 // partitions that one call writes at a time
	maxApplyTxnBytes     = 4 << 20
)

// ChangeFence changes who may write. In a secure cluster, it needs an administrator.
func (b Backups) ChangeFence(ctx context.Context, req *kringv1.ChangeFenceRequest) (*kringv1.FenceState, error) {
	return changeWithFailover(ctx, b.client.coordinators, coordinatorAPI.ChangeFence, req)
}

// NoteStandby stores the progress of a standby, and returns the fence.
func (b Backups) NoteStandby(ctx context.Context, req *kringv1.NoteStandbyRequest) (*kringv1.FenceState, error) {
	return callWithFailover(ctx, b.client.coordinators, coordinatorAPI.NoteStandby, req, nil)
}

// AwaitFence returns when all nodes that are up obey a fence, or a later one. If it is closed, no earlier write can commit then.
// For that, each partition must answer with its lease, in an epoch that is not older than the fence. That rules out a primary
// that is cut off.
func (b Backups) AwaitFence(ctx context.Context, req *kringv1.AwaitFenceRequest) (resp *kringv1.AwaitFenceResponse, err error) {
	err = b.retry(ctx, func(t *ring.Table) (failure *kverr.Error) {
		if t.Settings.Fence.Number < req.GetNumber() {
			return kverr.New(kverr.Unavailable, "this gateway does not know the fence yet")
		}
		resp, failure = b.awaitFenceOnNodes(ctx, t, req)
		return failure
	})
	if err != nil || !req.GetWithRecord() {
		return resp, err
	}
	for item, err := range b.client.Scan(ctx, Range{Prefix: []byte(ownkeys.StandbyPrefix), Values: true}) {
		if err != nil {
			return nil, err
		}
		resp.Record = append(resp.Record, &kringv1.BackupRecord{Key: item.Key, Value: item.Value})
	}
	return resp, nil
}

// takeCutWithFence is cut, and reports what the fence means for that cut.
func (b Backups) takeCutWithFence(
	ctx context.Context, t *ring.Table, cut func() (*kringv1.BackupPositions, *kverr.Error),
) (*kringv1.BackupPositions, *kverr.Error) {
	f := t.Settings.Fence
	if f.Standby() {
		return b.takeStandbyCut(ctx, cut)
	}
	at, failure := cut()
	if failure != nil {
		return nil, failure
	}
	if f.Mode != ring.FenceReadOnly {
		return at, nil
	}
	// The partition map of this gateway may be old. If the nodes still obey its fence after the cut, they did so during the cut.
	if obeyed, err := b.awaitFenceOnNodes(ctx, t, &kringv1.AwaitFenceRequest{Number: f.Number}); err == nil && obeyed.GetNumber() <= f.Number {
		at.ReadOnlyFence = f.Number
	}
	return at, nil
}

// takeStandbyCut takes a cut between two reads of the progress. The applier reports before and after it writes. So if
// both reads show the same cut of the source, the keys had its state in between.
func (b Backups) takeStandbyCut(ctx context.Context, cut func() (*kringv1.BackupPositions, *kverr.Error)) (*kringv1.BackupPositions, *kverr.Error) {
	before, err := b.NoteStandby(ctx, new(kringv1.NoteStandbyRequest))
	if err != nil {
		return nil, kverr.As(err)
	}
	at, failure := cut()
	if failure != nil {
		return nil, failure
	}
	after, err := b.NoteStandby(ctx, new(kringv1.NoteStandbyRequest))
	if err != nil {
		return nil, kverr.As(err)
	}
	at.Standby = role.CutBetween(before, after)
	return at, nil
}

func (b Backups) awaitFenceOnNodes(ctx context.Context, t *ring.Table, req *kringv1.AwaitFenceRequest) (*kringv1.AwaitFenceResponse, *kverr.Error) {
	resp, proven := new(kringv1.AwaitFenceResponse), make([]bool, len(t.Partitions))
	var mu sync.Mutex
	var calls sync.WaitGroup
	var failure, ofDraining *kverr.Error
	for i := range t.Members {
		m := &t.Members[i]
		if m.State == ring.MemberDown {
			resp.Down = append(resp.Down, string(m.Node))
			continue
		}
		calls.Go(func() {
			answer, err := b.awaitFenceOnNode(ctx, m, req)
			mu.Lock()
			defer mu.Unlock()
			if m.State == ring.MemberUp {
				failure = cmp.Or(failure, err)
			} else { // the map does not say whether a draining node is down
				ofDraining = cmp.Or(ofDraining, err)
			}
			resp.Number = max(resp.Number, answer.GetNumber())
			for _, p := range answer.GetPartitions() {
				if known := t.Partition(ring.PartitionID(p.GetPartition())); known != nil && p.GetEpoch() >= uint64(known.Epoch) {
					proven[known.ID] = true
				}
			}
		})
	}
	calls.Wait()
	for id := range proven {
		if !proven[id] {
			return nil, cmp.Or(failure, ofDraining, kverr.Newf(kverr.Unavailable, "partition %d does not serve: see kring status", id))
		}
	}
	return resp, failure
}

func (b Backups) awaitFenceOnNode(ctx context.Context, m *ring.Member, req *kringv1.AwaitFenceRequest) (*kringv1.AwaitFenceResponse, *kverr.Error) {
	n, failure := b.client.pool.node(m)
	if failure != nil {
		return nil, failure
	}
	ctx, cancel := context.WithTimeout(ctx, backupCallTimeout/2)
	defer cancel()
	resp, err := kringv1.NewFenceServiceClient(n.conn).AwaitFence(ctx, req)
	if err != nil {
		e := nodeError(err)
		return nil, kverr.Retry(e.Code, e.RetryAfter, "node "+string(m.Node)+": "+e.Message)
	}
	return resp, nil
}

// ApplyChanges writes and deletes stored keys in a standby. The changes of a partition are one transaction if they fit. It ignores
// the rate limit of moves, because a standby must keep up with its source. After an error, some writes may still be in flight.
func (b Backups) ApplyChanges(ctx context.Context, req *kringv1.ApplyChangesRequest) (*kringv1.ApplyChangesResponse, error) {
	if err := b.checkCluster(req.GetClusterId()); err != nil {
		return nil, err
	}
	if req.GetFence() == 0 {
		return nil, kverr.New(kverr.BadRequest, "the changes name no fence")
	}
	partitions := b.client.Table().Settings.Partitions
	parts := make(map[ring.PartitionID][]*kringv1.Request_Part)
	for i, r := range req.GetRecords() {
		part := &kringv1.Request_Part{Op: kringv1.Op_OP_DELETE, Key: r.GetKey()}
		switch r.GetKind() {
		case kringv1.BackupRecord_KIND_UNSPECIFIED:
			part.Op, part.Value, part.Attributes, part.NoDefaultTtl = kringv1.Op_OP_PUT, r.GetValue(), r.GetAttributes(), true
		case kringv1.BackupRecord_KIND_DELETED:
		default:
			return nil, kverr.Newf(kverr.BadRequest, "record %d has no value", i)
		}
		id := ring.PartitionOf(r.GetKey(), partitions)
		parts[id] = append(parts[id], part)
	}
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(maxConcurrentApplies)
	for _, parts := range parts {
		group.Go(func() error { return b.applyParts(ctx, req.GetFence(), parts) })
	}
	return new(kringv1.ApplyChangesResponse), group.Wait()
}

func (b Backups) applyParts(ctx context.Context, fence uint64, parts []*kringv1.Request_Part) error {
	most := knob.Value("standby.transaction-bytes", maxApplyTxnBytes)
	for len(parts) > 0 {
		n, bytes := 1, parts[0].SizeVT()
		for ; n < min(len(parts), MaxAtomicOps) && bytes+parts[n].SizeVT() <= most; n++ {
			bytes += parts[n].SizeVT()
		}
		first := parts[0]
		q := call{op: kringv1.Op_OP_TRANSACT, key: first.Key, parts: parts[:n], isMutation: true, fence: fence}
		if bytes > most && checkAttributes(first.Attributes) == nil { // the largest values do not fit into a transaction
			q = call{op: first.Op, key: first.Key, value: first.Value, attributes: first.Attributes, isMutation: true, noDefaultTTL: true, fence: fence}
		}
		if _, err := b.client.do(ctx, &q); err != nil {
			return err
		}
		parts = parts[n:]
		knob.MarkIf("standby.transaction-bytes", len(parts) > 0)
	}
	return nil
}
