package node

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/kringdb/kring/internal/folder"
	"github.com/kringdb/kring/internal/knob"
	"github.com/kringdb/kring/internal/tree"
	"github.com/kringdb/kring/node/internal/cold"
	"github.com/kringdb/kring/node/internal/listing"
	"github.com/kringdb/kring/node/internal/replica"
	"github.com/kringdb/kring/node/internal/wire"
	"github.com/kringdb/kring/node/store"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

const (
	maxScanKeys      = listing.MaxKeys  // keys in an answer
	maxScanBytes     = listing.MaxBytes // bytes of keys and values in an answer
	maxListings      = 256              // listings that share a request
	scanLeaseTimeout = 5 * time.Second
)

// Scan serves a part of a listing. It reads first, and then asks the protocol whether this node is still the primary of
// every partition. So no write can be missing that was acknowledged before the request: another primary could have
// acknowledged it only after this node's leases had expired.
func (n *Node) Scan(ctx context.Context, req *kringv1.ScanRequest) (*kringv1.ScanResponse, error) {
	if err := n.checkCluster(ctx); err != nil {
		return nil, err
	}
	n.inFlight.Add(1)
	defer n.decrementAndSignalDrain(&n.inFlight)
	if n.draining.Load() {
		return nil, kverr.ToGRPC(kverr.Retry(kverr.Unavailable, wire.RetryAfter, "this node is stopping"))
	}
	if len(req.GetListings()) > 0 {
		resp, err := scanBatch(ctx, n, req)
		return resp, kverr.ToGRPC(err)
	}
	if err := authorizeListing(ctx, req); err != nil {
		return nil, kverr.ToGRPC(err)
	}
	partitions, err := n.scannedPartitions(req)
	if err != nil {
		return nil, kverr.ToGRPC(err)
	}
	if req.GetPositions() {
		return n.appliedPositions(ctx, req)
	}
	at := n.cfg.Clock()
	found, failure := readListing(ctx, n, partitions, req)
	if errors.Is(failure, cold.ErrBusy) {
		failure = kverr.Retry(kverr.Busy, time.Second, "too many listings wait for this node's disk: send fewer, or list within a hash tag")
	}
	if refusal, ok := errors.AsType[*kverr.Error](failure); ok {
		return nil, kverr.ToGRPC(refusal)
	}
	if failure != nil {
		resp := &kringv1.Response{}
		wire.FillError(resp, failure)
		return nil, kverr.ToGRPC(kverr.New(resp.Code, resp.Message))
	}
	refused, committed, failure := n.confirmReadLeases(ctx, req, at)
	if failure != nil {
		return nil, kverr.ToGRPC(failure)
	}
	if len(refused) > 0 && (!req.GetPartial() || req.GetCount() || len(refused) == len(partitions)) {
		return &kringv1.ScanResponse{Refused: refused}, nil
	}
	resp := omitLargeValues(scanResponse(&found, req.GetValues()), req)
	n.partitionLoad.CountScan(partitions, resp)
	n.omitRefusedPartitions(resp, refused, folderRuleOf(req))
	if req.GetWantCommitted() {
		resp.Committed = committed
	}
	return resp, nil
}

// readListing reads the keys within the request's timeout. The call's own deadline also covers the answer's way.
func readListing(ctx context.Context, n *Node, partitions []ring.PartitionID, req *kringv1.ScanRequest) (found store.Scanned, err error) {
	if millis := req.GetTimeoutMillis(); millis > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Duration(millis)*time.Millisecond)
		defer cancel()
	}
	if req.GetFrozen() != 0 {
		found, err = n.listings.ReadCostly(ctx, func(func() error) (store.Scanned, error) { return n.frozenStates.Scan(partitions, req) })
	} else {
		r := rangeOf(ctx, req, n.engine.nowMillis())
		r.FirstHash, r.LastHash = req.GetFirstHash(), req.GetLastHash()
		found, err = n.listings.Continue(ctx, req.GetListingId(), partitions, r)
	}
	if ctx.Err() != nil {
		return found, kverr.As(ctx.Err())
	}
	return found, err
}

// authorizeListing returns an error unless the caller may list the range of req.
func authorizeListing(ctx context.Context, req listingRequest) error {
	c := callerOf(ctx)
	if c == nil {
		return nil
	}
	h, err := c.currentRights()
	if err != nil {
		return err
	}
	return h.List(nil, req.GetFrom(), req.GetTo())
}

// scanBatch is Scan for listings that share a request. It answers the cheap ones, with one check of the leases.
func scanBatch(ctx context.Context, n *Node, req *kringv1.ScanRequest) (*kringv1.ScanResponse, error) {
	partitions, refusal := n.scannedPartitions(req)
	if refusal != nil {
		return nil, refusal
	}
	if len(req.GetListings()) > maxListings {
		return nil, kverr.Newf(kverr.BadRequest, "%d listings in a request: send at most %d", len(req.GetListings()), maxListings)
	}
	answers := slices.Repeat([]*kringv1.ScanResponse{{Alone: true}}, len(req.GetListings()))
	ranges, indexes := make([]store.ScanRange, 0, len(answers)), make([]int, 0, len(answers))
	var deadline time.Time // On a slow disk, even a cheap listing can take that long.
	if millis := req.GetTimeoutMillis(); millis > 0 {
		deadline = time.Now().Add(time.Duration(millis) * time.Millisecond)
	}
	now := n.engine.nowMillis()
	for i, l := range req.GetListings() {
		if authorizeListing(ctx, l) == nil {
			r := rangeOf(ctx, l, now)
			r.Deadline = cmp.Or(deadline, r.Deadline)
			ranges, indexes = append(ranges, r), append(indexes, i)
		}
	}
	at := n.cfg.Clock()
	found, err := n.listings.ReadCheap(ctx, partitions, ranges, maxScanBytes)
	if err != nil || !slices.ContainsFunc(found, func(f *store.Scanned) bool { return f != nil }) {
		return &kringv1.ScanResponse{Listings: answers}, err
	}
	if refused, _, err := n.confirmReadLeases(ctx, req, at); err != nil || len(refused) > 0 {
		return &kringv1.ScanResponse{Refused: refused}, err
	}
	for i, f := range found {
		if f != nil {
			answers[indexes[i]] = omitLargeValues(scanResponse(f, ranges[i].Values), req.GetListings()[indexes[i]])
			n.partitionLoad.CountScan(partitions, answers[indexes[i]])
		}
	}
	return &kringv1.ScanResponse{Listings: answers}, nil
}

// omitRefusedPartitions removes the keys of refused partitions from an answer. While a node hands over many partitions, it refuses some at any
// time. Without the keys of the others, no listing would proceed until the last handover has ended.
func (n *Node) omitRefusedPartitions(resp *kringv1.ScanResponse, refused []*kringv1.ScanResponse_Refusal, folders folder.Rule) {
	if len(refused) == 0 {
		return
	}
	count := n.partitionCount()
	gone := make([]bool, count)
	for _, r := range refused {
		gone[r.GetPartition()] = true
	}
	resp.Refused, resp.Partial = refused, true
	kept := resp.Items[:0]
	for _, item := range resp.Items {
		if !gone[ring.PartitionOf(item.GetKey(), count)] {
			kept = append(kept, item)
		} else if folders.Of(item.GetKey()) != nil {
			// This key may also stand for keys of the other partitions, so the client must ask again from here.
			resp.More = true
			break
		}
	}
	resp.Items = kept
}

// appliedPositions returns the last applied entry of each partition. As in a listing, no acknowledged write comes after it.
func (n *Node) appliedPositions(ctx context.Context, req *kringv1.ScanRequest) (*kringv1.ScanResponse, error) {
	at := n.cfg.Clock()
	applied := make([]uint64, len(req.GetPartitions()))
	for i, p := range req.GetPartitions() {
		applied[i] = n.cfg.Store.LastApplied(ring.PartitionID(p.GetId()))
	}
	refused, _, err := n.confirmReadLeases(ctx, req, at)
	if err != nil || len(refused) > 0 {
		return &kringv1.ScanResponse{Refused: refused}, kverr.ToGRPC(err)
	}
	return &kringv1.ScanResponse{Applied: applied}, nil
}

// listingRequest is a ScanRequest, or one of its listings.
type listingRequest interface {
	GetFrom() []byte
	GetTo() []byte
	GetReverse() bool
	GetValues() bool
	GetCount() bool
	GetLimit() uint32
	GetMaxBytes() uint32
	GetSeparator() []byte
	GetPrefixBytes() uint32
	GetKeepExpired() bool
}

func folderRuleOf(req listingRequest) folder.Rule {
	return folder.Rule{Separator: req.GetSeparator(), PrefixBytes: int(min(req.GetPrefixBytes(), ring.MaxKeyBytes))}
}

func rangeOf(ctx context.Context, req listingRequest, nowMillis uint64) store.ScanRange {
	r := store.ScanRange{
		From: req.GetFrom(), Reverse: req.GetReverse(), Values: req.GetValues(), Count: req.GetCount(),
		Keys: maxScanKeys, Bytes: maxScanBytes, Done: ctx.Done(),
		Separator: req.GetSeparator(), PrefixBytes: folderRuleOf(req).PrefixBytes,
	}
	r.Deadline, _ = ctx.Deadline()
	if !req.GetKeepExpired() {
		r.NowMillis = nowMillis
	}
	if limit := req.GetMaxBytes(); limit > 0 {
		r.Bytes, r.MaxValue = min(r.Bytes, int(limit)), int(limit)
	}
	if len(req.GetTo()) > 0 {
		r.To = req.GetTo()
	}
	if limit := req.GetLimit(); limit > 0 {
		r.Keys = min(int(limit), knob.Value("scan.answer-keys", maxScanKeys))
	}
	return r
}

func (n *Node) scannedPartitions(req *kringv1.ScanRequest) ([]ring.PartitionID, *kverr.Error) {
	count := n.partitionCount()
	if count == 0 {
		return nil, wire.ErrNoMap
	}
	if len(req.GetPartitions()) == 0 || len(req.GetPartitions()) > int(count) {
		return nil, kverr.Newf(kverr.BadRequest, "%d partitions in a listing: name 1 to %d", len(req.GetPartitions()), count)
	}
	seen := make([]bool, count)
	out := make([]ring.PartitionID, 0, len(req.GetPartitions()))
	for _, p := range req.GetPartitions() {
		if p.GetId() >= count || seen[p.GetId()] {
			return nil, kverr.Newf(kverr.BadRequest, "partition %d is named twice, or does not exist", p.GetId())
		}
		seen[p.GetId()] = true
		out = append(out, ring.PartitionID(p.GetId()))
	}
	return out, nil
}

func scanResponse(found *store.Scanned, values bool) *kringv1.ScanResponse {
	knob.MarkIf("scan.answer-keys", found.More)
	resp := &kringv1.ScanResponse{More: found.More, Count: found.Count}
	items := make([]kringv1.ScanResponse_Item, len(found.Keys))
	resp.Items = make([]*kringv1.ScanResponse_Item, len(found.Keys))
	for i := range found.Keys {
		k := &found.Keys[i]
		item := &items[i]
		item.Key, item.Version, item.ValueBytes = k.Key, k.Version, uint64(k.Size)
		// The gateway looks up the size of a collection, because its head is only a small part of it.
		if k.Attributes.ExpiresMillis != 0 || values || tree.IsHead(k.Attributes.ContentType) {
			item.Attributes = wire.FromAttributes(&k.Attributes)
		}
		if values {
			item.Value = k.Value.Value
		}
		resp.Items[i] = item
	}
	return resp
}

// omitLargeValues removes the values that exceed the request's limit of bytes.
func omitLargeValues(resp *kringv1.ScanResponse, req listingRequest) *kringv1.ScanResponse {
	limit := int(req.GetMaxBytes())
	for _, item := range resp.Items {
		if limit > 0 && len(item.Value) > limit {
			item.Value = nil
		}
	}
	return resp
}

// confirmReadLeases asks the protocol whether this node may answer for each partition from data that was read at a time or
// later. If a lease has expired, the answer waits until the other replicas have confirmed the epoch. committed has
// the commit point of each partition that is not refused.
func (n *Node) confirmReadLeases(
	ctx context.Context, req *kringv1.ScanRequest, at replica.Time,
) (refused []*kringv1.ScanResponse_Refusal, committed []uint64, err error) {
	timeout := scanLeaseTimeout
	if millis := req.GetTimeoutMillis(); millis > 0 {
		timeout = min(timeout, time.Duration(millis)*time.Millisecond)
	}
	wait := &scanSink{done: make(chan struct{})}
	wait.remaining.Store(1) // this count stays until all partitions are asked
	// Each watching client asks about all partitions every 2 s, and nearly all answer at once. A request for each of them would
	// keep the garbage collector busy, which delays changes.
	var open []pendingScanPartition
	committed = make([]uint64, len(req.GetPartitions()))
	n.engine.withCore(func(t replica.Time, core *replica.Core) {
		r, read := &request{sink: wait}, new(replica.Read)
		for i, p := range req.GetPartitions() {
			*read = replica.Read{
				Token: r, Partition: ring.PartitionID(p.GetId()), Epoch: ring.Epoch(p.GetEpoch()),
				Deadline: at + replica.Time(timeout), ReadAt: at,
			}
			core.Step(t, read)
			if read.Result == replica.ReadAllowed {
				committed[i] = read.Committed
				continue
			}
			wait.remaining.Add(1)
			open = append(open, pendingScanPartition{i, r, read})
			r, read = &request{sink: wait}, new(replica.Read)
		}
	})
	for _, s := range open {
		if s.read.Result == replica.ReadRefused {
			s.request.finish(&s.read.Answer)
		}
	}
	wait.respond(nil)
	select {
	case <-wait.done:
	case <-ctx.Done():
		return nil, nil, ctx.Err()
	}
	for _, s := range open {
		answer := &s.request.response
		committed[s.index] = answer.Committed
		if answer.Code != 0 {
			refused = append(refused, &kringv1.ScanResponse_Refusal{Partition: req.GetPartitions()[s.index].GetId(), Answer: answer})
		}
	}
	return refused, committed, nil
}

// pendingScanPartition is a partition of a scan that the protocol has not allowed at once.
type pendingScanPartition struct {
	index   int // position in the scan's request
	request *request
	read    *replica.Read
}

// scanSink is the sink of a scan's requests. done is closed when all are answered.
type scanSink struct {
	remaining atomic.Int64
	done      chan struct{}
}

func (s *scanSink) respond(*request) {
	if s.remaining.Add(-1) == 0 {
		close(s.done)
	}
}

func (s *scanSink) wakeWriter() {}
