package node

import (
	"bytes"
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/internal/testkit/bubble"
	"github.com/kringdb/kring/node/internal/cold"
	"github.com/kringdb/kring/node/internal/replica"
	"github.com/kringdb/kring/node/store"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/client"
)

// raceKey is the key of the tests with one partition.
var raceKey = []byte("k")

// nodeRead reads partition 0 at one node, without retries.
type nodeRead func(ctx context.Context, n *Node, epoch uint64) error

func keyRead(template *kringv1.Request) nodeRead {
	return func(ctx context.Context, n *Node, epoch uint64) error {
		req := proto.CloneOf(template)
		req.Key, req.Epoch = raceKey, epoch
		return errorOf(n.Single(ctx, req))
	}
}

func rangeRead(template *kringv1.ScanRequest) nodeRead {
	return func(ctx context.Context, n *Node, epoch uint64) error {
		req := proto.CloneOf(template)
		req.Partitions = []*kringv1.ScanRequest_Partition{{Epoch: epoch}}
		resp, err := n.Scan(ctx, req)
		if refused := resp.GetRefused(); len(refused) > 0 {
			return errorOf(refused[0].GetAnswer(), nil)
		}
		return err
	}
}

func coldRead(_ context.Context, n *Node, epoch uint64) error {
	answer := &scanSink{done: make(chan struct{})}
	answer.remaining.Store(1)
	r := &request{sink: answer, req: &kringv1.Request{Op: kringv1.Op_OP_GET, Key: raceKey, Epoch: epoch}}
	n.diskReads.readAsync(n, r, n.cfg.Clock())
	<-answer.done
	return errorOf(&r.response, nil)
}

func TestRaceNodeIsThePrimaryThroughoutARead(t *testing.T) {
	for name, read := range map[string]nodeRead{
		"get":            keyRead(&kringv1.Request{Op: kringv1.Op_OP_GET}),
		"head":           keyRead(&kringv1.Request{Op: kringv1.Op_OP_HEAD}),
		"cold get":       coldRead,
		"listing":        rangeRead(&kringv1.ScanRequest{Partial: true}),
		"count":          rangeRead(&kringv1.ScanRequest{Count: true}),
		"shared listing": rangeRead(&kringv1.ScanRequest{Listings: []*kringv1.ScanRequest_Listing{{Limit: 1}}}),
		"positions":      rangeRead(&kringv1.ScanRequest{Positions: true}),
	} {
		t.Run(name, func(t *testing.T) {
			withRace(t, 1, func(t *testing.T, c *raceCluster) {
				mustPut(t, c.cl, "k", "v")
				begin := func(m *member, epoch uint64) func() error {
					return c.hold(m, afterRead, func() error { return read(t.Context(), m.node, epoch) })
				}
				atOld, atNew := begin(c.n1, c.epoch(0)), begin(c.n2, c.epoch(0)+1)
				c.makePrimary(c.n2, 0)
				require.Equal(t, kverr.NotPrimary, kverr.CodeOf(atOld()))
				require.ErrorContains(t, atNew(), "has just opened")
				require.NoError(t, begin(c.n2, c.epoch(0))())

				withoutLease := begin(c.n2, c.epoch(0))
				c.fabric.setCut("n1", "n2", true)
				defer c.fabric.setCut("n1", "n2", false)
				c.skipped.Add(int64(c.n2.node.cfg.Lease))
				require.ErrorIs(t, withoutLease(), client.ErrUnavailable)
			})
		})
	}
}

func TestRaceNearReadOverlapsAWrite(t *testing.T) {
	withRace(t, 1, func(t *testing.T, c *raceCluster) {
		read := func() error {
			return keyRead(&kringv1.Request{Op: kringv1.Op_OP_GET, Near: true})(t.Context(), c.n2.node, c.epoch(0))
		}
		write := func(value string) {
			mustPut(t, c.cl, "k", value)
			await.Until(t, "the follower answers", func() bool { return read() == nil })
		}
		write("old")
		resume := c.hold(c.n2, afterRead, read)
		write("new")
		require.Equal(t, kverr.NotPrimary, kverr.CodeOf(resume()))
	})
}

func TestRaceWriteSeesAChangeAfterItsLookAhead(t *testing.T) {
	withRace(t, 1, func(t *testing.T, c *raceCluster) {
		other := c.client()
		for _, test := range []struct {
			op               client.Op
			conditional, txn bool
			want             string
		}{
			{op: client.Op{Kind: client.OpIncr, Delta: 1}, want: "21"},
			{op: client.Op{Kind: client.OpTouch, Options: []client.Option{client.TTL(time.Hour)}}, want: "20"},
			{op: client.Op{Kind: client.OpPut}, conditional: true, want: "20"},
			{op: client.Op{Kind: client.OpDelete}, conditional: true, want: "20"},
			{op: client.Op{Kind: client.OpPut}, conditional: true, txn: true, want: "20"},
		} {
			version, ops := mustPut(t, other, "k", "10"), []client.Op{test.op}
			ops[0].Key = raceKey
			var wantErr error
			if test.conditional {
				ops[0].Options, wantErr = []client.Option{client.IfVersion(version)}, client.ErrPreconditionFailed
			}
			resume := c.hold(c.n1, afterRead, func() error {
				if !test.txn {
					return c.cl.Batch(t.Context(), ops)[0].Err
				}
				_, err := c.cl.Atomic(t.Context(), ops)
				return err
			})
			mustPut(t, other, "k", "20")
			require.ErrorIs(t, resume(), wantErr, "%+v", test)
			require.Equal(t, []string{test.want}, valuesOf(t, other, raceKey), "%+v", test)
		}
	})
}

func TestRaceExpirySparesANewValue(t *testing.T) {
	withRace(t, 1, func(t *testing.T, c *raceCluster) {
		mustPut(t, c.cl, "k", "old", client.TTL(time.Second))
		resume := c.hold(c.n1, afterExpirySearch, func() error { return nil })
		_, err := c.cl.Get(t.Context(), raceKey)
		require.ErrorIs(t, err, client.ErrNotFound)
		mustPut(t, c.cl, "k", "new")
		require.NoError(t, resume())
		synctest.Wait()
		require.Equal(t, []string{"new"}, valuesOf(t, c.cl, raceKey))
	})
}

// incrementAt sends an attempt of the request with this ID to one node.
func (v *virtual) incrementAt(ctx context.Context, m *member, id byte, attempt uint32) (*kringv1.Response, error) {
	return m.node.Single(ctx, &kringv1.Request{
		Op: kringv1.Op_OP_INCREMENT, Key: raceKey, Increment: 1, RequestId: bytes.Repeat([]byte{id}, 16), Attempt: attempt,
		Epoch: uint64(v.coordinator.current().Partitions[0].Epoch),
	})
}

func TestRaceWriteIsInDoubtUntilItIsVisible(t *testing.T) {
	withRace(t, 1, func(t *testing.T, c *raceCluster) {
		ctx, cancel := context.WithCancel(t.Context())
		resume := c.hold(c.n1, beforeApply, func() error { return errorOf(c.incrementAt(ctx, c.n1, 1, 1)) })
		synctest.Wait()
		cancel()
		synctest.Wait()
		retry := inBackground(func() error { return errorOf(c.incrementAt(t.Context(), c.n1, 1, 2)) })
		synctest.Wait()
		require.Empty(t, retry)
		require.ErrorIs(t, kverr.FromGRPC(resume()), client.ErrOutcomeUnknown)
		require.NoError(t, <-retry)
		require.Equal(t, []string{"1"}, valuesOf(t, c.cl, raceKey))
	})
}

func TestRaceRetryReachesACopyFromASnapshot(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		v := unstartedVirtual(t)
		v.disk = func(m *member) (store.Store, error) { // Each start gets an empty disk.
			options := shortLog
			options.FS, options.Node = vfs.NewMem(), m.id
			options.SegmentBytes, options.RetainBytes, options.RetainMoreBytes = 64<<10, 64<<10, 64<<10
			return store.New("n", options)
		}
		v.startAll(3, one)
		primary, joiner := v.members[0], v.members[1]
		v.makePrimary(primary, 0)
		first, err := v.incrementAt(t.Context(), primary, 1, 1)
		require.NoError(t, errorOf(first, err))
		v.fill(8)
		await.Until(t, "the log is trimmed", func() bool {
			_, err := primary.store.Entries(0, first.GetVersion(), first.GetVersion(), 1)
			return errors.Is(err, store.ErrTrimmed)
		})
		v.kill(joiner)
		v.start(joiner)
		v.makePrimary(joiner, 0)
		again, err := v.incrementAt(t.Context(), joiner, 1, 2)
		require.NoError(t, errorOf(again, err))
		require.Equal(t, first.GetVersion(), again.GetVersion())
	})
}

func TestRaceRetryLearnsThatItsIDIsForgotten(t *testing.T) {
	for _, forgotten := range []bool{false, true} {
		var resp kringv1.Response
		fillResponse(&resp, &replica.Answer{Verdict: replica.OutcomeUnknown, Forgotten: forgotten})
		require.Equal(t, kverr.OutcomeUnknown, resp.GetCode())
		require.Equal(t, forgotten, resp.GetForgotten())
	}
}

func TestRaceFenceClosesDuringAWrite(t *testing.T) {
	withRace(t, 1, func(t *testing.T, c *raceCluster) {
		write := func(id byte, attempt uint32) error { return errorOf(c.incrementAt(t.Context(), c.n1, id, attempt)) }
		awaitFence := func() error {
			_, err := c.n1.node.fence.AwaitFence(t.Context(), &kringv1.AwaitFenceRequest{Number: 5})
			return err
		}
		resume := c.hold(c.n1, afterRead, func() error { return write(1, 1) })
		c.n1.node.fence.Set(ring.Fence{Number: 5, Mode: ring.FenceReadOnly}, ring.Fence{})
		require.ErrorContains(t, awaitFence(), "still in flight")
		require.NoError(t, resume())
		require.NoError(t, awaitFence())

		require.NoError(t, write(1, 2), "the retry of an applied write gets its answer")
		require.Equal(t, kverr.ReadOnly, kverr.CodeOf(write(2, 1)))
		require.Equal(t, kverr.ReadOnly, kverr.CodeOf(write(2, 2)))
		_, err := c.cl.Atomic(t.Context(), puts("2", raceKey))
		require.ErrorIs(t, err, client.ErrReadOnly)
		c.makePrimary(c.n2, 0) // Its partition map does not have the fence.
		require.ErrorContains(t, errorOf(c.incrementAt(t.Context(), c.n2, 3, 1)), "read-only")
		require.Equal(t, []string{"1"}, valuesOf(t, c.cl, raceKey))
	})
}

func TestRaceBackupPositionCoversAVisibleWrite(t *testing.T) {
	withRace(t, 1, func(t *testing.T, c *raceCluster) {
		resume := c.hold(c.n1, afterApply, func() error { return errorOf(c.incrementAt(t.Context(), c.n1, 1, 1)) })
		seen, err := c.cl.Get(t.Context(), raceKey)
		require.NoError(t, err)
		backups := c.n1.node.backups
		_, err = backups.HoldWrites(t.Context(), &kringv1.HoldWritesRequest{Hold: 2, Millis: 100})
		require.NoError(t, err)
		_, err = backups.GetPositions(t.Context(), &kringv1.GetPositionsRequest{Hold: 1})
		require.ErrorContains(t, err, "ended before", "the hold belongs to another backup")
		at, err := backups.GetPositions(t.Context(), &kringv1.GetPositionsRequest{Hold: 2})
		require.NoError(t, err)
		require.Equal(t, seen.Version, at.GetPartitions()[0].GetSeq())
		require.NoError(t, resume())
	})
}

// Between two epochs as the primary, a node may have dropped the copy that it was reading.
func TestRaceEpochChangesDuringAPageOfABackup(t *testing.T) {
	withRace(t, 1, func(t *testing.T, c *raceCluster) {
		mustPut(t, c.cl, "k", "v")
		read := func() error {
			_, err := c.n1.node.backups.ReadPage(t.Context(), &kringv1.ReadPageRequest{})
			return err
		}
		resume := c.hold(c.n1, afterRead, read)
		c.makePrimary(c.n2, 0)
		c.makePrimary(c.n1, 0)
		require.ErrorContains(t, resume(), "has changed its epoch")
		require.NoError(t, read())
	})
}

// After the status OK, a client assumes that its unanswered requests had no effect.
func TestRaceFrameArrivesAfterTheEndOfItsStream(t *testing.T) {
	withRace(t, 1, func(t *testing.T, c *raceCluster) {
		s := newSession(c.n1.node, idleFeed{ctx: t.Context()})
		require.True(t, s.handleFrameIfOpen(&kringv1.BatchRequest{}))
		require.NoError(t, s.drainResponses())
		require.False(t, s.handleFrameIfOpen(&kringv1.BatchRequest{}))
		s.close()
		require.Error(t, s.drainResponses(), "the stream may have dropped answers")

		c.n1.node.draining.Store(true)
		require.ErrorContains(t, errorOf(c.incrementAt(t.Context(), c.n1, 1, 1)), "stopping")
	})
}

// growingStore has a value that doubles before each of the first three reads.
type growingStore struct {
	store.Store
	size int
}

func (s *growingStore) GetUpTo(
	_ ring.PartitionID, _ []byte, limit int,
) (v store.Value, size int, found bool, _ error) {
	s.size = min(2*s.size, 8*cold.UnmeteredBytes)
	if s.size <= limit {
		v.Value = make([]byte, s.size)
	}
	return v, s.size, true, nil
}

func TestRaceValueGrowsDuringAColdRead(t *testing.T) {
	withColdNode(t, 1, 1500, func(t *testing.T, c *coldNode) {
		growing := &growingStore{c.node.cfg.Store, cold.UnmeteredBytes}
		claim := c.node.diskReads.disk.NewMemoryClaim(replica.MaxReadBytes)
		defer claim.Release()
		v, _, err := memoryClaimingStore{Store: growing, memoryClaim: claim}.Get(0, raceKey)
		require.NoError(t, err)
		require.Equal(t, growing.size, len(v.Value))
	})
}

func TestRaceDecisionArrivesAfterARestore(t *testing.T) {
	withRace(t, 1, func(t *testing.T, c *raceCluster) {
		c.pass(time.Second)
		n, epoch := c.n1.node, c.epoch(0)
		records(t, n, &kringv1.GetRecordsRequest{TablesAbove: 1000, ClusterId: "test"})
		c.fabric.setCut("n2", "n1", true)
		defer c.fabric.setCut("n2", "n1", false)
		n.engine.step(&replica.Release{Epoch: ring.Epoch(epoch)})
		await.Until(t, "the old coordinator decides", func() bool { return c.epoch(0) > epoch })
		synctest.Wait()
		require.Equal(t, epoch, records(t, n, &kringv1.GetRecordsRequest{}).GetConfigurations()[0].GetEpoch())
	})
}

func TestRaceOnlyACurrentMapDropsAStrayCopy(t *testing.T) {
	n, now := new(Node), time.Now()
	n.lastHeartbeatResponse.Store(&heartbeatResponse{receivedAt: now, tableVersion: 7})
	require.True(t, n.isMapCurrent(&ring.Table{Version: 7}, now))
	require.False(t, n.isMapCurrent(&ring.Table{Version: 6}, now))
	require.False(t, n.isMapCurrent(&ring.Table{Version: 7}, now.Add(2*maxHeartbeatResponseAge)))
}
