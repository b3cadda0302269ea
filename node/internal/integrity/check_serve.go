package integrity

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/kringdb/kring/node/store"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/concern"
	"github.com/kringdb/kring/ring/ringpb"
)

const (
	maxConcurrentDigests = 2
	// digestRangeFactor is how many times larger a range may be here than on the calling node, which has read it a moment earlier.
	digestRangeFactor = 16
)

// StartCheck starts a check now.
func (c *Checker) StartCheck(ctx context.Context, _ *kringv1.StartCheckRequest) (*kringv1.CheckState, error) {
	if err := c.node.CheckCluster(ctx); err != nil {
		return nil, err
	}
	c.mu.Lock()
	if state := c.record.GetState(); !state.GetRunning() || !state.GetRequested() {
		c.restartRequested = true
	}
	c.mu.Unlock()
	state := c.State() // before the check can end, so that the caller sees Completed rise
	select {
	case c.checkRequested <- struct{}{}:
	default:
	}
	return state, nil
}

// GetCheck returns the state of the check.
func (c *Checker) GetCheck(ctx context.Context, _ *kringv1.GetCheckRequest) (*kringv1.CheckState, error) {
	if err := c.node.CheckCluster(ctx); err != nil {
		return nil, err
	}
	return c.State(), nil
}

// GetDigest returns the digest of a range for another replica.
func (c *Checker) GetDigest(ctx context.Context, req *kringv1.GetDigestRequest) (*kringv1.GetDigestResponse, error) {
	if err := c.node.CheckCluster(ctx); err != nil {
		return nil, err
	}
	resp, err := c.digest(ctx, req)
	return resp, kverr.ToGRPC(err)
}

func (c *Checker) digest(ctx context.Context, req *kringv1.GetDigestRequest) (*kringv1.GetDigestResponse, error) {
	n, id := c.node, ring.PartitionID(req.GetPartition())
	switch {
	case req.GetClusterId() != n.ClusterID() || ringpb.ToReplica(req.GetReplica()) != n.Self():
		return nil, kverr.Newf(kverr.WrongStore, "this is %v of cluster %s", n.Self(), n.ClusterID())
	case len(req.GetTo()) > 0 && bytes.Compare(req.GetFrom(), req.GetTo()) > 0:
		return nil, kverr.New(kverr.BadRequest, "the range ends before it begins")
	case !c.inSync(id):
		return nil, kverr.Newf(kverr.StaleEpoch, "this node has no in-sync copy of partition %d", id)
	}
	if err := c.acquireServingSlot(ctx, id, req.GetLeastApplied()); err != nil {
		return nil, err
	}
	defer func() { <-c.servingSlots }()
	sums, err := c.disk.Sums(id, store.SumRange{From: req.GetFrom(), To: req.GetTo(), Keys: digestRangeFactor * maxRangeKeys, Bytes: digestRangeFactor * maxRangeBytes})
	switch {
	case err != nil && c.repairer.isRepairing():
		return nil, kverr.Retry(kverr.Unavailable, time.Second, "this node is repairing damage: "+err.Error())
	case err != nil:
		return nil, err
	case sums.Unsettled || !c.inSync(id):
		return nil, kverr.Newf(kverr.Unavailable, "the copy of partition %d is catching up", id)
	case !bytes.Equal(sums.To, req.GetTo()):
		return nil, kverr.New(kverr.Busy, "the range has too many keys here")
	}
	return &kringv1.GetDigestResponse{Applied: sums.Applied, Digest: sums.Digest()}, nil
}

// acquireServingSlot waits until entry seq is applied, and then for a token in c.servingSlots. The caller must take
// the token out again.
func (c *Checker) acquireServingSlot(ctx context.Context, id ring.PartitionID, seq uint64) error {
	if err := c.awaitApplied(ctx, id, seq); err != nil {
		return err
	}
	select {
	case c.servingSlots <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (c *Checker) inSync(id ring.PartitionID) bool {
	t := c.node.Table()
	return t != nil && t.Partition(id) != nil && t.Partition(id).IsInSync(c.node.Self())
}

// State returns the state of the check. It omits differences from copies that are no longer in sync.
func (c *Checker) State() *kringv1.CheckState {
	var restart bool
	r := c.updateRecord(func(*kringv1.CheckRecord) { restart = c.restartRequested })
	s, t, self := r.GetState(), c.node.Table(), c.node.Self()
	if restart {
		s.Running, s.Requested, s.Bytes, s.Partitions, s.NotCompared, r.Partition = true, true, 0, 0, 0, 0
	}
	s.Replica = ringpb.FromReplica(self)
	c.repairer.addToCheckState(s)
	if s.GetRunning() {
		s.PartitionsLeft = uint32(len(localCopiesFrom(t, self, ring.PartitionID(r.GetPartition()))))
	}
	s.Differences = slices.DeleteFunc(s.GetDifferences(), func(d *kringv1.CheckState_Difference) bool {
		id := ring.PartitionID(d.GetPartition())
		if t == nil || t.Partition(id) == nil || !t.HasCopy(t.Partition(id), self) {
			return true
		}
		d.From = slices.DeleteFunc(d.GetFrom(), func(r *kringv1.Replica) bool { return !t.Partition(id).IsInSync(ringpb.ToReplica(r)) })
		return len(d.GetFrom()) == 0
	})
	return s
}

// Report adds the state of the check to a heartbeat. While a check reads, the throttle watches client latency.
func (c *Checker) Report(req *kringv1.HeartbeatRequest) {
	paused := c.repairer.stuckError() != nil
	c.mu.Lock()
	s := c.record.GetState()
	req.Load.CheckedUnixMillis, req.Load.Checking = s.GetCompletedUnixMillis(), s.GetRunning()
	req.BackingUp = req.GetBackingUp() || s.GetRunning() && !paused
	findings := len(s.GetDifferences()) > 0
	c.mu.Unlock()
	if findings {
		req.Concerns = append(req.Concerns, checkConcerns(c.State())...)
	}
}

func checkConcerns(s *kringv1.CheckState) (out []*kringv1.Concern) {
	if len(s.GetDifferences()) == 0 {
		return out
	}
	var others []string
	for _, d := range s.GetDifferences() {
		for _, r := range d.GetFrom() {
			others = append(others, r.GetNodeId())
		}
	}
	slices.Sort(others)
	return append(out, concern.New(concern.CopiesDiffer, "'kring check --status' shows which node differs from all others; start that one with an empty directory",
		"has copies that differ from those on %s", strings.Join(slices.Compact(others), ", ")))
}

func (c *Checker) Gauges() []prometheus.Collector {
	gauge := func(name, help string, value func() float64) prometheus.Collector {
		return prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help}, value)
	}
	return []prometheus.Collector{
		gauge("kring_node_check_age_seconds", "Time since the last complete check of all data; before the first, since the node's first start.", func() float64 {
			r := c.progress()
			return time.Since(time.UnixMilli(cmp.Or(r.GetState().GetCompletedUnixMillis(), r.GetSinceUnixMillis()))).Seconds()
		}),
		gauge("kring_node_check_interval_seconds", "Time between scheduled checks; 0: there are none.", func() float64 {
			return max(c.node.CheckInterval, 0).Seconds()
		}),
		gauge("kring_node_check_differing_partitions", "Partitions whose copy on this node differs from another in-sync copy.", func() float64 {
			return float64(len(c.State().GetDifferences()))
		}),
		gauge("kring_node_check_damaged", "1 if the node has found damage that it cannot repair yet.", func() float64 {
			s := c.State()
			return float64(min(len(s.GetDamage())+int(s.GetLostValues()), 1))
		}),
		prometheus.NewCounterFunc(prometheus.CounterOpts{Name: "kring_node_repairs_total", Help: "Damaged values and files that the node has repaired."},
			func() float64 { return float64(c.repairer.Damage().Repaired) }),
	}
}
