package integrity

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc"

	"github.com/kringdb/kring/internal/backoff"
	"github.com/kringdb/kring/internal/flow"
	"github.com/kringdb/kring/internal/knob"
	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/node/store"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/ringpb"
)

// A node compares a range of keys with another replica in these steps. No write waits for them.
//
//  1. It reads the range at its applied position, and keeps a hash of each key (store.Sums).
//  2. The other replica waits until it has applied as much. It returns its own position and digest.
//  3. The node advances its hashes through its log to that position, and compares the digests.
//
// Each replica compares with the next one in the order of node IDs. So all copies are equal if no node finds a difference.
// A sidelined copy compares with an in-sync replica in the same way. If a node finds a difference, it compares with all replicas, which shows the copy that is wrong.
const (
	maxRangeKeys  = 8192
	maxRangeBytes = 4 << 20

	compareTimeout  = 5 * time.Second // limits steps 2 and 3
	compareAttempts = 3
	historyBytes    = 1 << 20
)

// checkPartitions checks the copies in the order of their partitions, from where the record says.
func (c *Checker) checkPartitions(ctx context.Context) error {
	peers := newPeerConnections(c.node)
	defer peers.close()
	for {
		r := c.progress()
		left := localCopiesFrom(c.node.Table(), c.node.Self(), ring.PartitionID(r.GetPartition()))
		if len(left) == 0 {
			return nil
		}
		if id := uint32(left[0]); id != r.GetPartition() {
			r = c.updateRecord(func(r *kringv1.CheckRecord) { startPartition(r, id) })
		}
		result, err := c.checkRange(ctx, &peers, left[0], r.GetKey())
		if err != nil {
			return err
		}
		c.repairer.setUnrepairable(nil) // a check resumes at the range in which it has found damage
		c.updateRecord(func(r *kringv1.CheckRecord) { c.recordRangeResult(r, &result) })
		if err := c.pace(ctx, result.bytes); err != nil {
			return err
		}
	}
}

// localCopiesFrom returns the partitions from first on in which self is in sync or sidelined.
func localCopiesFrom(t *ring.Table, self ring.Replica, first ring.PartitionID) (ids []ring.PartitionID) {
	for i := int(first); t != nil && i < len(t.Partitions); i++ {
		if t.HasCopy(&t.Partitions[i], self) {
			ids = append(ids, ring.PartitionID(i))
		}
	}
	return ids
}

// othersInSync returns the other in-sync replicas of p that are up. The one after self in the order of node IDs is first.
func othersInSync(t *ring.Table, p *ring.Partition, self ring.Replica) []*ring.Member {
	var before, after []*ring.Member
	for _, r := range slices.SortedFunc(slices.Values(p.InSync), func(a, b ring.Replica) int { return cmp.Compare(a.Node, b.Node) }) {
		switch m := t.Member(r.Node); {
		case m == nil || m.Store != r.Store || m.State == ring.MemberDown:
		case r.Node < self.Node:
			before = append(before, m)
		case r.Node > self.Node:
			after = append(after, m)
		}
	}
	return append(after, before...)
}

// rangeResult is what the check of one range has found.
type rangeResult struct {
	nextKey           []byte // the first key of the next range; empty: the partition is done
	bytes             int
	notCompared       bool // no other replica has answered
	differingReplicas []ring.Replica
}

func startPartition(r *kringv1.CheckRecord, partition uint32) {
	r.Partition, r.Key, r.Differing, r.Missed = partition, nil, nil, false
}

// recordRangeResult adds the result for the range at which the record is. An earlier difference counts until all of the
// partition was compared again.
func (c *Checker) recordRangeResult(r *kringv1.CheckRecord, result *rangeResult) {
	s := r.GetState()
	r.Key, r.Missed = result.nextKey, r.GetMissed() || result.notCompared
	for _, other := range result.differingReplicas {
		if !slices.ContainsFunc(r.GetDiffering(), func(known *kringv1.Replica) bool { return ringpb.ToReplica(known) == other }) {
			r.Differing = append(r.Differing, ringpb.FromReplica(other))
			c.node.Log.Error("the copies of a partition differ at the same position", "partition", r.GetPartition(), "other", other.Node)
		}
	}
	done := len(result.nextKey) == 0
	if len(r.GetDiffering()) > 0 || done && !r.GetMissed() {
		s.Differences = slices.DeleteFunc(s.GetDifferences(), func(d *kringv1.CheckState_Difference) bool { return d.GetPartition() == r.GetPartition() })
	}
	if len(r.GetDiffering()) > 0 && len(s.GetDifferences()) < maxDifferences {
		s.Differences = append(s.Differences, &kringv1.CheckState_Difference{Partition: r.GetPartition(), From: slices.Clone(r.GetDiffering())})
	}
	if !done {
		return
	}
	s.Partitions++
	if r.GetMissed() {
		s.NotCompared++
	}
	startPartition(r, r.GetPartition()+1)
}

// checkRange reads the range that begins at from, and compares it. The error is one of this node's disk.
func (c *Checker) checkRange(ctx context.Context, peers *peerConnections, id ring.PartitionID, from []byte) (result rangeResult, err error) {
	retry := backoff.Backoff{Base: 250 * time.Millisecond, Max: time.Second}
	for attempt, began := 1, time.Now(); ; attempt++ {
		sums, err := c.disk.Sums(id, store.SumRange{
			From: from, Keys: knob.Value("check.range-keys", maxRangeKeys), Bytes: maxRangeBytes, Values: true,
		})
		if err != nil {
			return result, err
		}
		knob.MarkIf("check.range-keys", len(sums.To) > 0)
		result = rangeResult{nextKey: sums.To, bytes: result.bytes + sums.Bytes}
		failure := c.compareWithOthers(ctx, peers, id, sums, &result)
		if t := c.node.Table(); !t.HasCopy(t.Partition(id), c.node.Self()) { // it has moved away, and gets no more entries
			return rangeResult{bytes: result.bytes}, ctx.Err()
		}
		result.notCompared = failure != nil
		if !result.notCompared || ctx.Err() != nil {
			return result, ctx.Err()
		}
		peerRepairing := kverr.As(kverr.FromGRPC(failure)).RetryAfter > 0 && time.Since(began) < strayRepairStuckTimeout // the other replica repairs its copy
		if attempt >= compareAttempts && !peerRepairing {
			c.node.Log.Debug("a range of keys was not compared", "partition", id, "error", failure)
			return result, nil
		}
		backoff.Sleep(ctx, retry.Next())
	}
}

var errLogNotReapplied = errors.New("the log has not been applied again since the start")

// compareWithOthers compares with the first replica that answers. If that one differs, it compares with the others too.
// It returns an error if there are replicas and none has answered.
func (c *Checker) compareWithOthers(ctx context.Context, peers *peerConnections, id ring.PartitionID, sums *store.Sums, result *rangeResult) (failure error) {
	t := c.node.Table()
	for _, m := range othersInSync(t, t.Partition(id), c.node.Self()) {
		if sums.Unsettled {
			return errLogNotReapplied
		}
		equal, err := c.compare(ctx, peers, m, id, sums)
		switch {
		case err != nil:
			failure = err
		case !equal:
			result.differingReplicas = append(result.differingReplicas, ring.Replica{Node: m.Node, Store: m.Store})
		case len(result.differingReplicas) == 0:
			return nil
		}
	}
	if len(result.differingReplicas) > 0 {
		return nil
	}
	return failure
}

// compare does steps 2 and 3 with one replica.
func (c *Checker) compare(ctx context.Context, peers *peerConnections, m *ring.Member, id ring.PartitionID, sums *store.Sums) (equal bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, compareTimeout)
	defer cancel()
	conn, err := peers.getOrDial(m.Address)
	if err != nil {
		return false, err
	}
	theirs, err := kringv1.NewCheckServiceClient(conn).GetDigest(ctx, &kringv1.GetDigestRequest{
		ClusterId: c.node.ClusterID(), Replica: ringpb.FromReplica(ring.Replica{Node: m.Node, Store: m.Store}),
		Partition: uint32(id), From: sums.From, To: sums.To, LeastApplied: sums.Applied,
	})
	if err != nil {
		return false, err
	}
	if err := c.advanceSums(ctx, id, sums, theirs.GetApplied()); err != nil {
		return false, err
	}
	return sums.Digest() == theirs.GetDigest(), nil
}

// advanceSums applies the entries up to position to sums.
func (c *Checker) advanceSums(ctx context.Context, id ring.PartitionID, sums *store.Sums, position uint64) error {
	if err := c.awaitApplied(ctx, id, position); err != nil {
		return err
	}
	for sums.Applied != position {
		encoded, err := c.disk.History(id, sums.Applied, position, historyBytes)
		if err != nil {
			return err
		}
		if len(encoded) == 0 {
			return fmt.Errorf("the log does not lead from entry %d to %d", sums.Applied, position)
		}
		for _, b := range encoded {
			var e entry.Entry
			if err := entry.Decode(b, &e); err != nil {
				return err
			}
			sums.Advance(&e)
		}
	}
	return nil
}

// awaitApplied waits until an entry that another replica has applied is applied here. A follower learns of a commit with
// the next entry or beacon. It polls, so that the path of writes needs to know nothing of checks.
func (c *Checker) awaitApplied(ctx context.Context, id ring.PartitionID, seq uint64) error {
	poll := backoff.Backoff{Base: time.Millisecond, Max: 20 * time.Millisecond}
	for c.disk.LastApplied(id) < seq {
		if !backoff.Sleep(ctx, poll.NextWithoutJitter()) {
			return ctx.Err()
		}
	}
	return nil
}

// peerConnections keeps the connections of one check.
type peerConnections struct {
	meter     *flow.Meter // all connections share it
	node      *Config
	byAddress map[string]*grpc.ClientConn
}

const maxPeerConnections = 16

func newPeerConnections(n *Config) peerConnections {
	return peerConnections{node: n, meter: new(flow.Meter), byAddress: make(map[string]*grpc.ClientConn)}
}

func (p *peerConnections) getOrDial(address string) (*grpc.ClientConn, error) {
	if conn := p.byAddress[address]; conn != nil {
		return conn, nil
	}
	if len(p.byAddress) >= maxPeerConnections {
		p.close()
	}
	counted := []grpc.DialOption{grpc.WithContextDialer(p.meter.WrapDialer(flow.TCP()))}
	conn, err := grpc.NewClient(address, append(counted, p.node.DialOptions...)...)
	if err == nil {
		p.byAddress[address] = conn
	}
	return conn, err
}

func (p *peerConnections) close() {
	for address, conn := range p.byAddress {
		if err := conn.Close(); err != nil {
			p.node.Log.Debug("closing a connection of the background check", "address", address, "error", err)
		}
	}
	clear(p.byAddress)
}
