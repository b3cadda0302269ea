// Package usage serves `kring du` on a node. It limits the calls and their CPU time; the top-level internal/usage measures.
package usage

import (
	"bytes"
	"context"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"github.com/kringdb/kring/internal/backoff"
	keyusage "github.com/kringdb/kring/internal/usage"
	"github.com/kringdb/kring/node/internal/host"
	"github.com/kringdb/kring/node/internal/pacer"
	"github.com/kringdb/kring/node/internal/wire"
	"github.com/kringdb/kring/node/store"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

// maxConcurrentCalls run at a time. Each holds up to 20 MB, and all share the time of one.
const maxConcurrentCalls = 4

// refusalDelay delays the refusal of further calls. Callers that repeat at once would otherwise take the time of reads and writes.
const refusalDelay = 100 * time.Millisecond

// Server tells gateways which keys take the space.
type Server struct {
	kringv1.UnimplementedUsageServiceServer
	host.Host
	Draining func() bool // the node is stopping

	activeCalls atomic.Int64
}

// GetUsage reads the applied data without asking the protocol, because its figures need no lease.
func (s *Server) GetUsage(ctx context.Context, req *kringv1.GetUsageRequest) (*kringv1.GetUsageResponse, error) {
	if err := s.CheckCluster(ctx); err != nil {
		return nil, err
	}
	resp, err := s.measure(ctx, req)
	return resp, kverr.ToGRPC(err)
}

func (s *Server) measure(ctx context.Context, req *kringv1.GetUsageRequest) (*kringv1.GetUsageResponse, error) {
	count := s.PartitionCount()
	if err := checkRequest(req, count); err != nil {
		return nil, err
	}
	if s.activeCalls.Add(1) > maxConcurrentCalls {
		s.activeCalls.Add(-1)
		backoff.Sleep(ctx, refusalDelay)
		return nil, kverr.Retry(kverr.Busy, time.Second, "this node already measures its keys for other callers: try again")
	}
	defer s.activeCalls.Add(-1)
	allowed := time.Duration(req.GetMillis()) * time.Millisecond
	ctx, cancel := context.WithTimeout(ctx, allowed)
	defer cancel()
	var lacking []uint32
	req.Partitions, lacking = s.splitByInSync(req.GetPartitions())

	from := &source{Sizer: s.Store, ColdSource: s.Disk, ctx: ctx, server: s, timeBudget: allowed}
	from.worker = s.Pacer.NewWorker(pacer.Usage, s.Pacer.UrgentIfIdle)
	resp, err := keyusage.Measure(from, req, count, rand.New(rand.NewPCG(rand.Uint64(), rand.Uint64())))
	if err != nil {
		return nil, wire.StoreError(err)
	}
	if _, lost := s.splitByInSync(req.GetPartitions()); len(lost) > 0 { // the node may have deleted them meanwhile
		resp.Estimate, resp.Rough = true, true
	}
	resp.Skipped = append(lacking, resp.Skipped...)
	return resp, nil
}

func checkRequest(req *kringv1.GetUsageRequest, partitions uint32) error {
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

// splitByInSync separates the partitions of which this node has an in-sync copy from the others.
func (s *Server) splitByInSync(ids []uint32) (inSync, others []uint32) {
	t, self := s.Table(), s.Self()
	for _, id := range ids {
		if t != nil && t.Partitions[id].IsInSync(self) {
			inSync = append(inSync, id)
		} else {
			others = append(others, id)
		}
	}
	return inSync, others
}

// source is the keyusage.Source of one call.
type source struct {
	store.Sizer
	keyusage.ColdSource
	ctx        context.Context
	server     *Server
	timeBudget time.Duration
	worker     *pacer.Worker
}

func (s *source) Value(p ring.PartitionID, key []byte) (value, contentType string, err error) {
	v, _, err := s.server.Store.Get(p, key)
	return string(v.Value), v.Attributes.ContentType, err
}

func (s *source) Pause() (used float64) {
	s.worker.Pause(s.ctx)
	if s.ctx.Err() != nil || s.server.Draining() {
		return 1
	}
	end, _ := s.ctx.Deadline()
	return 1 - float64(time.Until(end))/float64(s.timeBudget)
}

// LargestKey returns the largest key that it finds in a partition within half a second; nil: none.
func (s *Server) LargestKey(ctx context.Context, id ring.PartitionID) ([]byte, error) {
	found, err := s.measure(ctx, &kringv1.GetUsageRequest{Partitions: []uint32{uint32(id)}, Millis: 500})
	if len(found.GetLargest()) == 0 {
		return nil, err
	}
	return found.GetLargest()[0].GetName(), nil
}
