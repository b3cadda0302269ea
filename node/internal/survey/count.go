package survey

import (
	"math/rand/v2"

	"github.com/kringdb/kring/internal/traffic"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// keysPerRequest is how many keys a node counts for a listing with the work of one request.
const keysPerRequest = 256

// CountRequest adds the load of an answered request. bytes is its size with that of the answer. Each key of a transaction counts as a
// request to its own partition, whose primary does that work.
func (s *Surveyor) CountRequest(req *kringv1.Request, bytes int, partitions uint32) {
	load := traffic.Requests(bytes)
	switch {
	case req.Near || req.InZone:
		s.near.add(req.Partition, load)
	case len(req.Parts) > 0 && partitions > 0:
		s.loads.add(req.Partition, load-1)
		for _, part := range req.Parts {
			s.loads.add(uint32(ring.PartitionOf(part.GetKey(), partitions)), 1)
		}
	default:
		s.loads.add(req.Partition, load)
	}
}

// CountScan adds the load of a listing. It goes to the partitions of a sample of its keys, or else to some of those that were read.
func (s *Surveyor) CountScan(read []ring.PartitionID, resp *kringv1.ScanResponse, partitions uint32) {
	items, bytes := resp.GetItems(), 0
	for _, item := range items {
		bytes += len(item.GetKey()) + len(item.GetValue())
	}
	for range traffic.Requests(bytes) + uint32(max(resp.GetCount(), uint64(len(items)))/keysPerRequest) {
		id := read[rand.IntN(len(read))]
		if len(items) > 0 {
			id = ring.PartitionOf(items[rand.IntN(len(items))].GetKey(), partitions)
		}
		s.loads.add(uint32(id), 1)
	}
}

// CountChanges adds the load of changes that a feed sends.
func (s *Surveyor) CountChanges(run *kringv1.FeedRun) {
	bytes := 0
	for _, c := range run.GetChanges() {
		bytes += len(c.GetItem().GetKey()) + len(c.GetItem().GetValue())
	}
	if len(run.GetChanges()) > 0 {
		s.loads.add(run.GetPartition(), traffic.Requests(bytes))
	}
}
