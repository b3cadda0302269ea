package client

import (
	"context"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/kringdb/kring/internal/knob"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/client/internal/credit"
)

const (
	maxConcurrentRestores = 64       // partitions that one call writes at a time
	maxRestoreWriteBytes  = 64 << 10 // unless one key has more
	// keyCostBytes counts against the rate limit of moves for each key, in addition to its bytes. Checking, logging and applying
	// a key on every replica takes about as much processor time as reading that many bytes for a backup.
	keyCostBytes = 1 << 10
)

// RestoreKeys writes keys with their attributes, within the rate limit of moves. It is not atomic, and may be repeated.
func (b Backups) RestoreKeys(ctx context.Context, req *kringv1.RestoreKeysRequest) (*kringv1.RestoreKeysResponse, error) {
	if err := b.checkCluster(req.GetClusterId()); err != nil {
		return nil, err
	}
	t := b.client.Table()
	indexes := make(map[ring.PartitionID][]uint32)
	credits := make(map[ring.NodeID]*credit.Credit)
	for i, record := range req.GetRecords() {
		if record.GetKind() != kringv1.BackupRecord_KIND_UNSPECIFIED {
			return nil, kverr.Newf(kverr.BadRequest, "record %d has no value", i)
		}
		p := &t.Partitions[ring.PartitionOf(record.GetKey(), t.Settings.Partitions)]
		indexes[p.ID] = append(indexes[p.ID], uint32(i))
		if credits[p.Primary.Node] == nil {
			credits[p.Primary.Node] = &credit.Credit{Window: b.client.restoreWindows.Of(p.Primary.Node)}
		}
		credits[p.Primary.Node].UnreservedBytes += record.SizeVT() + keyCostBytes
	}
	r := &restoreCall{Backups: b, req: req}
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(maxConcurrentRestores)
	for id, indexes := range indexes {
		group.Go(func() error { return r.restorePartition(ctx, id, indexes, credits[t.Partitions[id].Primary.Node]) })
	}
	if err := group.Wait(); err != nil {
		return nil, err
	}
	slices.Sort(r.resp.Postponed)
	return &r.resp, nil
}

// restoreCall is one call of RestoreKeys.
type restoreCall struct {
	Backups
	req *kringv1.RestoreKeysRequest

	mu   sync.Mutex
	resp kringv1.RestoreKeysResponse
}

// restorePartition writes the records at some indexes, one transaction after the other. The primary can then check the
// conditions outside its lock.
func (r *restoreCall) restorePartition(ctx context.Context, id ring.PartitionID, indexes []uint32, c *credit.Credit) error {
	reserve := func(bytes int) (resp *kringv1.ReserveBytesResponse, err error) {
		err = r.callPrimary(ctx, id, func(ctx context.Context, n kringv1.BackupServiceClient) (err error) {
			resp, err = n.ReserveBytes(ctx, &kringv1.ReserveBytesRequest{Bytes: uint32(bytes)})
			return err
		})
		return resp, err
	}
	existed := 0
	for len(indexes) > 0 {
		parts, bytes := r.nextParts(indexes)
		answer, err := c.Take(bytes+keyCostBytes*len(parts), reserve)
		if err != nil {
			return err
		}
		if answer.GetPostponed() {
			break
		}
		indexes = indexes[len(parts):]
		write := func() error {
			n, err := r.write(ctx, parts)
			existed += n
			return err
		}
		if answer.GetPaceBytesPerSecond() > 0 { // the cluster has clients
			err = c.Window.Do(ctx, bytes, write)
		} else {
			err = write()
		}
		if err != nil {
			return err
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.resp.Existed += uint32(existed)
	r.resp.Postponed = append(r.resp.Postponed, indexes...)
	return nil
}

// nextParts returns one transaction with the records at the first indexes.
func (r *restoreCall) nextParts(indexes []uint32) (parts []*kringv1.Request_Part, bytes int) {
	var condition *kringv1.Condition
	if r.req.GetDryRun() || !r.req.GetOverwrite() {
		condition = &kringv1.Condition{IfAbsent: true}
	}
	const maxParts = 128
	all := make([]kringv1.Request_Part, min(len(indexes), maxParts))
	for i := range all {
		record, part := r.req.Records[indexes[i]], &all[i]
		size := record.SizeVT()
		if i > 0 && knob.Exceeds("restore.transaction-bytes", bytes+size, maxRestoreWriteBytes) {
			break
		}
		part.Key, part.Condition = record.Key, condition
		if !r.req.GetDryRun() {
			part.Op, part.Value, part.Attributes = kringv1.Op_OP_PUT, record.Value, record.Attributes
			part.NoDefaultTtl = true // a key that was permanent stays so
		}
		parts, bytes = append(parts, part), bytes+size
	}
	return parts, bytes
}

// write runs a transaction. If some keys exist, it repeats the transaction without them.
func (r *restoreCall) write(ctx context.Context, parts []*kringv1.Request_Part) (existed int, err error) {
	for len(parts) > 0 {
		first := parts[0]
		q := call{op: kringv1.Op_OP_TRANSACT, key: first.Key, parts: parts, isMutation: !r.req.GetDryRun()}
		// The largest values do not fit into a transaction. But a put refuses some attributes that older releases have stored.
		if len(parts) == 1 && q.isMutation && checkAttributes(first.Attributes) == nil {
			q = call{op: first.Op, key: first.Key, value: first.Value, attributes: first.Attributes, condition: first.Condition, isMutation: true}
			q.noDefaultTTL = true
		}
		q.bulk = true
		resp, err := r.client.do(ctx, &q)
		if kverr.CodeOf(err) != kverr.PreconditionFailed {
			return existed, err
		}
		if len(parts) == 1 {
			return existed + 1, nil
		}
		states := resp.GetStates()
		if len(states) != len(parts) || !slices.ContainsFunc(states, (*kringv1.Response_State).GetFailed) {
			return existed, kverr.New(kverr.Internal, "a node refused a transaction without naming the keys that exist")
		}
		var absent []*kringv1.Request_Part
		for i, s := range states {
			if !s.GetFailed() {
				absent = append(absent, parts[i])
			}
		}
		existed, parts = existed+len(parts)-len(absent), absent
	}
	return existed, nil
}
