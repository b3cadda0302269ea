package wire

import (
	"time"

	"github.com/kringdb/kring/node/internal/replica"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// FromNearRequest encodes r, which may be nil.
func FromNearRequest(r *replica.NearRequest) *kringv1.NearRequest {
	if r == nil {
		return nil
	}
	return &kringv1.NearRequest{Wants: r.Wants, Taken: r.Taken}
}

// ToNearRequest reverses FromNearRequest.
func ToNearRequest(r *kringv1.NearRequest) *replica.NearRequest {
	if r == nil {
		return nil
	}
	return &replica.NearRequest{Wants: r.GetWants(), Taken: r.GetTaken()}
}

// FromNearGrant encodes g, which may be nil.
func FromNearGrant(g *replica.NearGrant) *kringv1.NearGrant {
	if g == nil {
		return nil
	}
	out := &kringv1.NearGrant{Number: g.Number, BootCount: g.Boot, AskedAt: int64(g.AskedAt), Confirm: g.Confirm}
	for _, l := range g.Leases {
		out.Leases = append(out.Leases, &kringv1.NearGrant_Lease{
			Partition: uint32(l.Partition), Epoch: uint64(l.Epoch), Nanos: int64(l.Lasts),
			Committed: l.Committed, Visible: l.Visible, Unlocked: l.Unlocked,
		})
	}
	return out
}

// ToNearGrant reverses FromNearGrant. The protocol ignores the lease of a partition that it does not follow.
func ToNearGrant(g *kringv1.NearGrant) *replica.NearGrant {
	if g == nil {
		return nil
	}
	out := &replica.NearGrant{Number: g.GetNumber(), Boot: g.GetBootCount(), AskedAt: replica.Time(g.GetAskedAt()), Confirm: g.GetConfirm()}
	for _, l := range g.GetLeases() {
		out.Leases = append(out.Leases, replica.NearLease{
			Partition: ring.PartitionID(l.GetPartition()), Epoch: ring.Epoch(l.GetEpoch()), Lasts: time.Duration(l.GetNanos()),
			Committed: l.GetCommitted(), Visible: l.GetVisible(), Unlocked: l.GetUnlocked(),
		})
	}
	return out
}
