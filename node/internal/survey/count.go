package survey

import (
	"math/rand/v2"
	"time"

	"github.com/kringdb/kring/internal/traffic"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// keysPerRequest is how many keys a node counts for a listing with the work of one request.
const keysPerRequest = 256

// loadOf returns the work of one request. bytes is its size with that of the answer.
func loadOf(op kringv1.Op, bytes int) Count {
	work := Count{Bytes: uint64(bytes), PrimaryLoad: uint64(traffic.RequestUnits(bytes))}
	if op == kringv1.Op_OP_GET || op == kringv1.Op_OP_HEAD || op == kringv1.Op_OP_UNSPECIFIED { // the last is a transaction's condition
		work.Reads = 1
	} else {
		work.Writes = 1
	}
	return work
}

// CountRequest adds an answered request. bytes is its size with that of the answer. Each key of a transaction counts as a request to
// its own partition, whose primary does that work.
func (m *Meter) CountRequest(req *kringv1.Request, bytes int) {
	work := loadOf(req.Op, bytes)
	switch {
	case req.Near || req.InZone:
		work.PrimaryLoad, work.NearLoad = 0, work.PrimaryLoad
	case len(req.Parts) > 0:
		work = Count{Bytes: work.Bytes, PrimaryLoad: work.PrimaryLoad - 1}
		for _, part := range req.Parts {
			m.add(m.partitionOf(part.GetKey()), loadOf(part.GetOp(), 0))
		}
	}
	m.add(req.Partition, work)
	if weight := m.keyMeter.Sample(bytes); weight > 0 {
		m.keyMeter.CountKey(req.Key, bytes, weight, time.Now())
	}
}

// EquivalentRequests returns for how many requests the keys of a listing count.
func EquivalentRequests(resp *kringv1.ScanResponse) uint64 {
	return 1 + max(resp.GetCount(), uint64(len(resp.GetItems())))/keysPerRequest
}

// CountScan adds a listing. Its work goes to the partitions of a sample of its keys, or else to some of those that were read.
func (m *Meter) CountScan(read []ring.PartitionID, resp *kringv1.ScanResponse) {
	items, bytes := resp.GetItems(), 0
	for _, item := range items {
		bytes += len(item.GetKey()) + len(item.GetValue())
	}
	reads := EquivalentRequests(resp)
	samples := reads + uint64(traffic.RequestUnits(bytes)) - 1
	for i := range samples {
		id, work := uint32(read[rand.IntN(len(read))]), Count{Bytes: uint64(bytes) / samples, PrimaryLoad: 1}
		if len(items) > 0 {
			id = m.partitionOf(items[rand.IntN(len(items))].GetKey())
		}
		if i < reads {
			work.Reads = 1
		}
		m.add(id, work)
	}
}

// CountChanges adds the changes that a feed sends, as one read.
func (m *Meter) CountChanges(run *kringv1.FeedRun) {
	bytes := 0
	for _, c := range run.GetChanges() {
		bytes += len(c.GetItem().GetKey()) + len(c.GetItem().GetValue())
	}
	if len(run.GetChanges()) > 0 {
		m.add(run.GetPartition(), loadOf(kringv1.Op_OP_GET, bytes))
	}
}
