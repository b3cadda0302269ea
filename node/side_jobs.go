package node

import (
	"context"
	"time"

	"google.golang.org/grpc"

	"github.com/kringdb/kring/node/internal/feed"
	"github.com/kringdb/kring/node/internal/host"
	"github.com/kringdb/kring/node/internal/relay"
	"github.com/kringdb/kring/node/internal/survey"
	"github.com/kringdb/kring/node/internal/usage"
	"github.com/kringdb/kring/node/store"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// createSideJobs gives each package of node/internal what it needs of n.
func (n *Node) createSideJobs() {
	h := host.Host{
		Store: n.cfg.Store, Log: n.log, Self: n.self, ClusterID: n.clusterID, CheckCluster: n.checkCluster,
		Table: n.table.Load, Formed: n.formed, PartitionCount: n.partitionCount,
	}
	n.usage = &usage.Server{Host: h, Draining: n.draining.Load}
	n.relay = &relay.Server{Host: h, Dial: dialTCP, Go: n.receiving.Go, Parting: n.parting}
	n.engine.feeds = feed.Server{Host: h, Go: n.receiving.Go, Closing: n.closing}
	// JOBS
	n.surveyor = newSurveyor(n)
}

// newSurveyor gives package survey what it needs of n.
func newSurveyor(n *Node) *survey.Surveyor {
	measurer, _ := n.cfg.Store.(store.Measurer)
	return survey.New(survey.Config{
		Store: measurer, Log: n.log, Answered: func() { wake(n.beat) },
		Primaries: func() (ids []ring.PartitionID) {
			t, self := n.table.Load(), n.self()
			for i := 0; t != nil && i < len(t.Partitions); i++ {
				if t.Partitions[i].Primary == self {
					ids = append(ids, t.Partitions[i].ID)
				}
			}
			return ids
		},
		BusyKeys: func() (keys []*kringv1.HeavyKey) {
			for _, row := range n.partitionMeter.Keys(time.Now()) {
				keys = append(keys, &kringv1.HeavyKey{Partition: uint32(ring.PartitionOf(row.GetKey(), max(n.partitionCount(), 1))), Key: row.GetKey()})
			}
			return keys
		},
		LargestKey: n.usage.LargestKey,
	})
}

// Connect relays a connection to another node of the partition map.
func (n *Node) Connect(stream grpc.BidiStreamingServer[kringv1.RelayRequest, kringv1.RelayResponse]) error {
	return n.relay.Connect(stream)
}

// Echo returns the padding of the request.
func (n *Node) Echo(_ context.Context, req *kringv1.EchoRequest) (*kringv1.EchoResponse, error) {
	return relay.Echo(req)
}

// Feed serves the watches of a client.
func (n *Node) Feed(stream grpc.BidiStreamingServer[kringv1.FeedRequest, kringv1.FeedResponse]) error {
	if c := callerOf(stream.Context()); c != nil {
		return n.engine.feeds.Serve(stream, c.holder)
	}
	return n.engine.feeds.Serve(stream, nil)
}
