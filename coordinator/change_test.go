package coordinator

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/kringdb/kring/coordinator/state"
	"github.com/kringdb/kring/coordinator/state/statetest"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/ringpb"
)

func TestHeartbeatThroughAFollowerNamesTheLeadersAddress(t *testing.T) {
	virtually(t, func(t *testing.T) {
		c := newCluster(t, 3, 2)
		c.form(2)
		req := beatOf(1, 1)
		req.ClusterId = ""
		resp, err := c.followers()[0].client().Heartbeat(timeout(t), req)
		require.NoError(t, err)
		require.Equal(t, c.leader().id, resp.GetLeaderId())
		require.Equal(t, c.leader().grpc, resp.GetLeaderAddress())
	})
}

func TestChangePartitionsThroughAFollower(t *testing.T) {
	virtually(t, func(t *testing.T) {
		c := newCluster(t, 3, 3)
		c.form(3)
		follower := c.followers()[0]
		table := follower.coordinator.mapFeed.table()
		primary := table.Partitions[5].Primary
		req := &kringv1.ChangePartitionsRequest{ClusterId: table.Settings.ClusterID, AskedBy: ringpb.FromReplica(primary)}
		var led, others int
		for i := range table.Partitions {
			p := statetest.WithoutFollower(table.Partitions[i])
			if p.Primary == primary {
				led++
			} else {
				others++
			}
			req.Changes = append(req.Changes, &kringv1.ChangePartitionsRequest_Change{
				ExpectedEpoch: uint64(p.Epoch), Desired: ringpb.FromPartition(&p), Reason: strings.Repeat("é", state.MaxReasonBytes),
			})
		}
		require.Positive(t, led)
		require.Positive(t, others)
		call := func(change func(*kringv1.ChangePartitionsRequest)) (*kringv1.ChangePartitionsResponse, error) {
			r := proto.CloneOf(req)
			change(r)
			resp, err := follower.client().ChangePartitions(timeout(t), r)
			return resp, kverr.FromGRPC(err)
		}
		_, err := call(func(r *kringv1.ChangePartitionsRequest) { r.ClusterId = "" })
		statetest.Refused(t, kverr.WrongCluster, err)
		_, err = call(func(r *kringv1.ChangePartitionsRequest) { r.Changes[3].Desired = nil })
		statetest.Refused(t, kverr.BadRequest, err)
		_, err = call(func(r *kringv1.ChangePartitionsRequest) { r.Changes[3].Desired.Id = 4 })
		statetest.Refused(t, kverr.BadRequest, err)
		_, err = call(func(r *kringv1.ChangePartitionsRequest) {
			r.Changes = make([]*kringv1.ChangePartitionsRequest_Change, ring.MaxPartitions+1)
		})
		statetest.Refused(t, kverr.BadRequest, err)

		resp, err := call(func(*kringv1.ChangePartitionsRequest) {})
		require.NoError(t, err)
		for i, result := range resp.GetResults() {
			if table.Partitions[i].Primary != primary {
				require.Equal(t, kverr.Conflict, result.GetCode())
				continue
			}
			require.EqualValues(t, table.Partitions[i].Epoch.Next(), result.GetDecided().GetEpoch(), result.GetMessage())
		}
		again, err := call(func(*kringv1.ChangePartitionsRequest) {})
		require.NoError(t, err)
		require.GreaterOrEqual(t, again.GetTableVersion(), resp.GetTableVersion())
		for i, result := range again.GetResults() {
			require.Nil(t, result.GetDecided())
			require.NotEmpty(t, result.GetMessage())
			if table.Partitions[i].Primary == primary {
				require.Equal(t, kverr.StaleEpoch, result.GetCode())
			}
		}
		none, err := call(func(r *kringv1.ChangePartitionsRequest) { r.Changes = nil })
		require.NoError(t, err)
		require.Empty(t, none.GetResults())
	})
}

// TestManyChangesAreOneDecision changes all partitions of a usual cluster at once, over gRPC and with a raft log on
// disk. This must take a few log entries, not a thousand.
func TestManyChangesAreOneDecision(t *testing.T) {
	virtually(t, func(t *testing.T) {
		c := prepareCluster(t, 3, 3)
		for _, p := range c.processes {
			change := p.change
			p.change = func(cfg *Config) { change(cfg); cfg.Partitions = 1024 }
			p.start()
		}
		c.form(3)
		leader := c.leader()
		table := leader.coordinator.mapFeed.table()
		before := leader.coordinator.consensus.AppliedIndex()
		started := time.Now()
		decided := 0
		for i := range table.Members {
			self := table.Members[i].Replica()
			req := &kringv1.ChangePartitionsRequest{ClusterId: table.Settings.ClusterID, AskedBy: ringpb.FromReplica(self)}
			for j := range table.Partitions {
				if table.Partitions[j].Primary != self {
					continue
				}
				p := statetest.WithoutFollower(table.Partitions[j])
				req.Changes = append(req.Changes, &kringv1.ChangePartitionsRequest_Change{
					ExpectedEpoch: uint64(p.Epoch), Desired: ringpb.FromPartition(&p), Reason: "silent",
				})
			}
			resp, err := leader.client().ChangePartitions(timeout(t), req)
			require.NoError(t, err)
			for _, result := range resp.GetResults() {
				require.NotNil(t, result.GetDecided(), result.GetMessage())
				decided++
			}
		}
		require.Equal(t, 1024, decided)
		require.LessOrEqual(t, leader.coordinator.consensus.AppliedIndex()-before, uint64(10), "entries of the log")
		t.Logf("1024 changes of three askers took %v", time.Since(started))
	})
}
