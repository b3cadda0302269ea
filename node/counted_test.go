package node

import (
	"context"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/internal/testkit/bubble"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/client"
)

// exempt has the calls that add nothing to the load of a partition, by their reason.
var exempt = map[string][]string{
	"every copy has this work, so no handover moves it": {"Exchange"},
	"the budget of moves limits it": {"Snapshot", "Snapshots", "ReadPage", "ReadLogs", "ReserveBytes",
		"GetDigest", "GetValue", "ReadRange"},
	"an operator starts it, and it ends": {"CountCopies", "GetUsage", "StartCheck", "GetCheck", "HoldWrites",
		"AwaitFence"},
	"it reads no partition": {"GetBusy", "NoteBusy", "ReportCalls", "GetRecords",
		"GetAccess", "GetPositions", "Echo", "GetDiagnosis"},
	"the node behind the relay counts it": {"Connect"},
}

// ofCoordinators has the services that no node serves.
var ofCoordinators = []protoreflect.Name{
	"AccessService", "BackupControlService", "CoordinatorService", "CoordinatorsService", "FenceControlService", "OperationsService",
}

// callsOfNodes returns the ops and the methods of the protocol. It does not ask a node's server, because a member adds services to that.
func callsOfNodes() []string {
	calls := slices.DeleteFunc(slices.Collect(maps.Keys(kringv1.Op_value)), func(op string) bool { return op == "OP_UNSPECIFIED" })
	protoregistry.GlobalFiles.RangeFilesByPackage("kring.v1", func(file protoreflect.FileDescriptor) bool {
		for i := range file.Services().Len() {
			if service := file.Services().Get(i); !slices.Contains(ofCoordinators, service.Name()) {
				for k := range service.Methods().Len() {
					calls = append(calls, string(service.Methods().Get(k).Name()))
				}
			}
		}
		return true
	})
	return calls
}

// loadOf returns what m has counted since the last call.
func (v *virtual) loadOf(m *member) (sizes *kringv1.CopySizes) {
	v.pass(time.Millisecond)
	survey := uint64(time.Now().UnixNano())
	await.Until(v.t, "the node answers a survey", func() bool {
		m.node.surveyor.Request(survey, false)
		sizes = m.node.surveyor.Report()
		return sizes.GetSurvey() == survey
	})
	return sizes
}

// countedCalls makes each call that is load. Those of a batch stream have the names of their ops.
func countedCalls(ctx context.Context, v *virtual) map[string]func() error {
	c, key := v.client(), []byte("k")
	conn, err := grpc.NewClient("passthrough:///"+v.coordinator.current().Members[0].Address,
		append(v.via.dialOptions(clientHost), grpc.WithTransportCredentials(insecure.NewCredentials()))...)
	require.NoError(v.t, err)
	v.t.Cleanup(func() { require.NoError(v.t, conn.Close()) })
	data := kringv1.NewDataServiceClient(conn)
	return map[string]func() error{
		"Batch":        func() error { _, err := c.Put(ctx, key, []byte("1")); return err },
		"OP_GET":       func() error { _, err := c.Get(ctx, key); return err },
		"OP_HEAD":      func() error { _, err := c.Head(ctx, key); return err },
		"OP_PUT":       func() error { _, err := c.Put(ctx, key, []byte("2")); return err },
		"OP_DELETE":    func() error { _, err := c.Delete(ctx, []byte("other")); return err },
		"OP_INCREMENT": func() error { _, _, err := c.Incr(ctx, key, 1); return err },
		"OP_TOUCH":     func() error { _, err := c.Touch(ctx, key, time.Hour); return err },
		"OP_TRANSACT":  func() error { _, err := c.Atomic(ctx, []client.Op{{Kind: client.OpGet, Key: key}}); return err },
		"Single": func() error {
			_, err := data.Single(ctx, &kringv1.Request{Op: kringv1.Op_OP_GET, Key: key, Epoch: uint64(v.coordinator.current().Partitions[0].Epoch)})
			return err
		},
		"Scan": func() error { _, err := c.CountKeys(ctx, client.Range{}); return err },
		"Feed": func() error { return readOldChanges(ctx, v, conn, key) },
	}
}

// readOldChanges reads the changes of a key through a feed. A watch would also make other calls.
func readOldChanges(ctx context.Context, v *virtual, conn *grpc.ClientConn, key []byte) error {
	stream, err := kringv1.NewFeedServiceClient(conn).Feed(ctx)
	require.NoError(v.t, err)
	require.NoError(v.t, stream.Send(&kringv1.FeedRequest{Number: 1, Add: []*kringv1.FeedFilter{{Key: key}}, Read: []*kringv1.FeedPosition{{}}}))
	for {
		if resp, err := stream.Recv(); err != nil || resp.GetRead() {
			return err
		}
	}
}

// Each call of REST, Redis's port, the Go client and the command line reaches a node through these calls. Each one must count exactly
// once, for the balance and for the pacing of moves, and "kring busy" must still see it after a survey.
func TestVirtualEveryCallIsCountedOrExempt(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		v := unstartedVirtual(t)
		v.startAll(1, ring.Settings{Partitions: 1, Replicas: 1, MinInSync: 1})
		v.healthy()
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		const times = 30 // enough to stand out
		counted, m := countedCalls(ctx, v), v.members[0]
		for _, name := range slices.Sorted(maps.Keys(counted)) {
			v.pass(10 * time.Second)
			v.loadOf(m)
			require.Empty(t, busyPartitions(t, m), name)
			load, latencies := v.coordinator.beat(m.id).GetClientLoad(), v.coordinator.latencies()
			for range times {
				require.NoError(t, counted[name](), name)
			}
			require.Equal(t, []uint64{times}, v.loadOf(m).GetLoads(), name)
			require.Len(t, busyPartitions(t, m), 1, name)
			v.pass(time.Second)
			require.EqualValues(t, times, v.coordinator.beat(m.id).GetClientLoad()-load, "%s: the pacing of moves sees it", name)
			if name != "Feed" { // no client waits for an answer
				require.EqualValues(t, times, v.coordinator.latencies()-latencies, "%s: the throttle sees its latency", name)
			}
		}
		known := slices.AppendSeq(slices.Concat(slices.Collect(maps.Values(exempt))...), maps.Keys(counted))
		require.ElementsMatch(t, known, callsOfNodes(), "count a new call in package survey, or name it as exempt")
	})
}

func (m *coordinator) latencies() uint64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.measured
}

func busyPartitions(t *testing.T, m *member) []*kringv1.GetBusyResponse_Busy {
	busy, err := m.node.GetBusy(t.Context(), &kringv1.GetBusyRequest{})
	require.NoError(t, err)
	return busy.GetPartitions()
}
