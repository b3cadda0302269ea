package node

import (
	"bytes"
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kringdb/kring/internal/backoff"
	"github.com/kringdb/kring/internal/usage"
	"github.com/kringdb/kring/node/internal/wire"
	"github.com/kringdb/kring/node/store"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

const (
	// maxUsageCalls run at a time. Each holds up to 20 MB, and all share the time of one.
	maxUsageCalls = 4
	// After each turn of work, the calls pause usagePause times as long. So they take a seventh of one core at most. With a quarter,
	// three nodes on two cores more than doubled the clients' p99. With a tenth, an estimate was wrong by 17%.
	usagePause = 6
	// A turn that needs a longer pause has mostly waited for the CPU or the disk. Multiplying that time left a busy node
	// too little for a sample.
	longestUsagePause = 10 * time.Millisecond
	// usageTurn is the work between two pauses. A shorter pause would last longer than it should, because timers are coarse.
	usageTurn = 200 * time.Microsecond
)

// usageServer tells gateways which keys take the space.
type usageServer struct {
	kringv1.UnimplementedUsageServiceServer
	node  *Node
	calls atomic.Int64
	turn  sync.Mutex // held for one turn of work and its pause
}

// GetUsage reads the applied data without asking the protocol, because its figures need no lease.
func (s *usageServer) GetUsage(ctx context.Context, req *kringv1.GetUsageRequest) (*kringv1.GetUsageResponse, error) {
	if err := s.node.checkCluster(ctx); err != nil {
		return nil, err
	}
	resp, err := s.measure(ctx, req)
	return resp, kverr.ToGRPC(err)
}

func (s *usageServer) measure(ctx context.Context, req *kringv1.GetUsageRequest) (*kringv1.GetUsageResponse, error) {
	n := s.node
	sizer, ok := n.cfg.Store.(store.Sizer)
	if !ok {
		return nil, kverr.New(kverr.BadRequest, "this node's store cannot measure keys")
	}
	count := n.partitionCount()
	if err := checkUsageRequest(req, count); err != nil {
		return nil, err
	}
	defer s.calls.Add(-1)
	if s.calls.Add(1) > maxUsageCalls {
		return nil, kverr.Retry(kverr.Busy, time.Second, "this node already measures its keys for other callers: try again")
	}
	allowed := time.Duration(req.GetMillis()) * time.Millisecond
	ctx, cancel := context.WithTimeout(ctx, allowed)
	defer cancel()
	var lacking []uint32
	req.Partitions, lacking = n.inSyncAmong(req.GetPartitions())

	s.turn.Lock()
	defer s.turn.Unlock()
	source := &usageSource{Sizer: sizer, ctx: ctx, server: s, allowed: allowed, began: time.Now()}
	resp, err := usage.Measure(source, req, count, rand.New(rand.NewPCG(rand.Uint64(), rand.Uint64())))
	if err != nil {
		return nil, wire.StoreError(err)
	}
	if _, lost := n.inSyncAmong(req.GetPartitions()); len(lost) > 0 { // the node may have deleted them meanwhile
		resp.Estimate, resp.Rough = true, true
	}
	resp.Skipped = append(lacking, resp.Skipped...)
	return resp, nil
}

func checkUsageRequest(req *kringv1.GetUsageRequest, partitions uint32) error {
	if partitions == 0 {
		return wire.ErrNoMap
	}
	ids := slices.Compact(slices.Sorted(slices.Values(req.GetPartitions())))
	if len(ids) == 0 || len(ids) < len(req.GetPartitions()) || ids[len(ids)-1] >= partitions {
		return kverr.Newf(kverr.BadRequest, "name 1 to %d partitions that exist, and none twice", partitions)
	}
	if slices.ContainsFunc(req.GetWithin(), func(within []byte) bool { return !bytes.HasPrefix(within, req.GetPrefix()) }) {
		return kverr.New(kverr.BadRequest, "each member of within must begin with the prefix")
	}
	return nil
}

// inSyncAmong separates the partitions of which this node has an in-sync copy from the others.
func (n *Node) inSyncAmong(ids []uint32) (inSync, others []uint32) {
	t, self := n.table.Load(), n.self()
	for _, id := range ids {
		if t != nil && t.Partitions[id].IsInSync(self) {
			inSync = append(inSync, id)
		} else {
			others = append(others, id)
		}
	}
	return inSync, others
}

// usageSource is the usage.Source of one call.
type usageSource struct {
	store.Sizer
	ctx     context.Context
	server  *usageServer
	allowed time.Duration // for the call
	began   time.Time     // of the turn
}

func (s *usageSource) Value(p ring.PartitionID, key []byte) (value, contentType string, err error) {
	v, _, err := s.server.node.cfg.Store.Get(p, key)
	return string(v.Value), v.Attributes.ContentType, err
}

func (s *usageSource) Pause() (used float64) {
	if worked := time.Since(s.began); worked >= usageTurn {
		backoff.Pause(s.ctx, min(usagePause*worked, longestUsagePause))
		s.server.turn.Unlock()
		s.server.turn.Lock() // a call that has waited for a millisecond goes first
		s.began = time.Now()
	}
	if s.ctx.Err() != nil || s.server.node.draining.Load() {
		return 1
	}
	end, _ := s.ctx.Deadline()
	return 1 - float64(time.Until(end))/float64(s.allowed)
}
