package node

import (
	"context"
	"io"
	"log/slog"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/kringdb/kring/internal/testkit/slowtest"
	"github.com/kringdb/kring/proto/codec"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client"
)

// TestRegistrationTellsWhatItWaitsFor: a node that no coordinator accepts logs the reason, continues to try, and stops
// when ctx ends.
func TestRegistrationTellsWhatItWaitsFor(t *testing.T) {
	reader, writer := io.Pipe()
	logger := slog.New(slog.NewTextHandler(writer, nil))
	coordinators, err := client.NewCoordinators(client.CoordinatorsConfig{Seeds: client.StaticSeeds(), Logger: logger})
	require.NoError(t, err)
	n := &Node{coordinators: coordinators, log: logger}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	ended := make(chan error, 1)
	go func() {
		_, err := n.registerWithRetry(ctx, 10*time.Millisecond, &kringv1.RegisterRequest{})
		ended <- err
		_ = writer.Close()
	}()
	for told := range 3 {
		line := make([]byte, 1024)
		length, err := reader.Read(line)
		require.NoError(t, err)
		text := string(line[:length])
		require.True(t, strings.Contains(text, "takes this node's registration") && strings.Contains(text, "no coordinator is known"),
			"%d: %s", told, text)
	}
	cancel()
	_, err = io.Copy(io.Discard, reader)
	require.NoError(t, err)
	require.Equal(t, kverr.Canceled, kverr.CodeOf(<-ended))
	require.NoError(t, coordinators.Close())
}

// foreignCoordinator is a coordinator of another cluster, until it has answered so often.
type foreignCoordinator struct {
	kringv1.UnimplementedCoordinatorServiceServer
	left    int
	cluster string
}

func (s *foreignCoordinator) GetCluster(context.Context, *kringv1.GetClusterRequest) (*kringv1.GetClusterResponse, error) {
	return &kringv1.GetClusterResponse{Settings: &kringv1.Settings{ClusterId: s.cluster}, Coordinators: []*kringv1.CoordinatorInfo{{Leader: true}}}, nil
}

func (s *foreignCoordinator) Register(context.Context, *kringv1.RegisterRequest) (*kringv1.RegisterResponse, error) {
	s.left--
	if s.left >= 0 {
		return nil, kverr.ToGRPC(kverr.New(kverr.WrongCluster, "this is another cluster"))
	}
	return &kringv1.RegisterResponse{ClusterId: "mine"}, nil
}

// TestRegistrationWaitsForItsOwnCluster: only coordinators of another cluster are known at first. A refusal by its own
// cluster is final.
func TestRegistrationWaitsForItsOwnCluster(t *testing.T) {
	slowtest.Mark(t)
	resp, err := registerAt(t, &foreignCoordinator{left: 2, cluster: "other"})
	require.NoError(t, err)
	require.Equal(t, "mine", resp.GetClusterId())
	_, err = registerAt(t, &foreignCoordinator{left: 9, cluster: "mine"})
	require.Equal(t, kverr.WrongCluster, kverr.CodeOf(err))
}

func registerAt(t *testing.T, coordinator *foreignCoordinator) (*kringv1.RegisterResponse, error) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	server := grpc.NewServer(codec.ServerOptions()...)
	kringv1.RegisterCoordinatorServiceServer(server, coordinator)
	served := make(chan error, 1)
	go func() { served <- server.Serve(l) }()
	coordinators, err := client.NewCoordinators(client.CoordinatorsConfig{Seeds: client.StaticSeeds(l.Addr().String())})
	require.NoError(t, err)
	n := &Node{coordinators: coordinators, log: slog.New(slog.DiscardHandler)}
	resp, registered := n.registerWithRetry(t.Context(), time.Minute, &kringv1.RegisterRequest{ClusterId: "mine"})
	require.NoError(t, coordinators.Close())
	server.Stop()
	require.NoError(t, <-served)
	return resp, registered
}
