package client

import (
	"context"
	"fmt"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/kringdb/kring/proto/codec"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

// cutNode answers for all partitions in one epoch, and under one fence.
type cutNode struct {
	kringv1.UnimplementedBackupServiceServer
	kringv1.UnimplementedFenceServiceServer
	epoch, fence         uint64
	holdErr, positionErr error
}

func (n *cutNode) partitions() (all []*kringv1.BackupPosition) {
	for id := range uint32(16) {
		all = append(all, &kringv1.BackupPosition{Partition: id, Epoch: n.epoch})
	}
	return all
}

func (n *cutNode) HoldWrites(context.Context, *kringv1.HoldWritesRequest) (*kringv1.HoldWritesResponse, error) {
	return &kringv1.HoldWritesResponse{}, n.holdErr
}

func (n *cutNode) GetPositions(context.Context, *kringv1.GetPositionsRequest) (*kringv1.BackupPositions, error) {
	return &kringv1.BackupPositions{Partitions: n.partitions()}, n.positionErr
}

func (n *cutNode) AwaitFence(context.Context, *kringv1.AwaitFenceRequest) (*kringv1.AwaitFenceResponse, error) {
	return &kringv1.AwaitFenceResponse{Number: n.fence, Partitions: n.partitions()}, nil
}

// backupsOf returns a client whose partition map has epoch 1, and the read-only fence 5.
func backupsOf(t *testing.T, nodes ...*cutNode) (Backups, *ring.Table) {
	var members []*fakeNode
	for i, n := range nodes {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		require.NoError(t, err)
		server := grpc.NewServer(codec.ServerOptions()...)
		kringv1.RegisterBackupServiceServer(server, n)
		kringv1.RegisterFenceServiceServer(server, n)
		serve(t, server, l)
		members = append(members, &fakeNode{id: ring.NodeID(fmt.Sprint("n", i)), address: l.Addr().String()})
	}
	table := tableOf(1, members...)
	table.Settings.Fence = ring.Fence{Number: 5, Mode: ring.FenceReadOnly}
	return Backups{client: open(t, Config{}, startCoordinator(t, table))}, table
}

func TestRaceCutNeedsTheHoldOfEveryPresentPrimary(t *testing.T) {
	late := kverr.ToGRPC(kverr.New(kverr.Unavailable, "late"))
	for name, nodes := range map[string][]*cutNode{
		"valid":              {{epoch: 1}, {epoch: 1}},
		"a replaced primary": {{epoch: 0}},
		"a failed hold":      {{epoch: 1, holdErr: late}},
		"a hold has ended":   {{epoch: 2}, {positionErr: late}},
	} {
		b, table := backupsOf(t, nodes...)
		_, failure := b.takeCut(t.Context(), table, time.Second, false)
		require.Equal(t, name == "valid", failure == nil, "%s: %v", name, failure)
	}
}

func TestRaceCutIsReadOnlyWhileThePrimariesObeyItsFence(t *testing.T) {
	for n, want := range map[*cutNode]uint64{{epoch: 1, fence: 5}: 5, {epoch: 1, fence: 6}: 0, {epoch: 0, fence: 5}: 0} {
		b, table := backupsOf(t, n)
		at, failure := b.takeCutWithFence(t.Context(), table, func() (*kringv1.BackupPositions, *kverr.Error) {
			return &kringv1.BackupPositions{}, nil
		})
		require.Nil(t, failure)
		require.Equal(t, want, at.GetReadOnlyFence(), "%+v", n)
	}
}

func TestRaceOlderMapProvesNoFence(t *testing.T) {
	b, _ := backupsOf(t, &cutNode{epoch: 1, fence: 6})
	_, err := b.AwaitFence(t.Context(), &kringv1.AwaitFenceRequest{Number: 5})
	require.NoError(t, err)
	oneAttempt, cancel := context.WithCancel(t.Context())
	cancel()
	_, err = b.AwaitFence(oneAttempt, &kringv1.AwaitFenceRequest{Number: 6})
	require.ErrorContains(t, err, "does not know the fence yet")
}

// standbyCoordinator reports a standby that has completely applied the source's keys of one moment.
type standbyCoordinator struct {
	kringv1.UnimplementedFenceControlServiceServer
	momentMillis atomic.Int64
}

func (c *standbyCoordinator) NoteStandby(context.Context, *kringv1.NoteStandbyRequest) (*kringv1.FenceState, error) {
	moment := c.momentMillis.Load()
	return &kringv1.FenceState{Standby: &kringv1.StandbyNote{Progress: &kringv1.StandbyProgress{
		Applied: &kringv1.SegmentPlace{Segments: uint32(moment)}, MomentUnixMillis: moment,
	}}}, nil
}

func TestRaceStandbyAppliesChangesDuringACut(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	table := tableOf(1, &fakeNode{id: "n0"})
	table.Settings.Fence = ring.Fence{Number: 5, Mode: ring.FenceStandby}
	seed, c := &fakeCoordinator{address: l.Addr().String(), table: table}, new(standbyCoordinator)
	server := grpc.NewServer(codec.ServerOptions()...)
	kringv1.RegisterCoordinatorServiceServer(server, seed)
	kringv1.RegisterFenceControlServiceServer(server, c)
	serve(t, server, l)
	b := Backups{client: open(t, Config{}, seed)}

	for during, want := range map[int64]int64{1000: 1000, 2000: 0} {
		c.momentMillis.Store(1000)
		at, failure := b.takeCutWithFence(t.Context(), table, func() (*kringv1.BackupPositions, *kverr.Error) {
			c.momentMillis.Store(during)
			return &kringv1.BackupPositions{}, nil
		})
		require.Nil(t, failure)
		require.Equal(t, want, at.GetStandby().GetSourceUnixMillis())
	}
}
