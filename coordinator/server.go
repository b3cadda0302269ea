package coordinator

import (
	"context"
	"errors"
	"runtime/debug"
	"time"

	"google.golang.org/grpc"

	"github.com/kringdb/kring/proto/codec"
	"github.com/kringdb/kring/proto/guard"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/ringpb"
)

const (
	maxCallsInFlight = 4096 // unary calls; further ones are refused
	maxWatchers      = 8192
	callTimeout      = 5 * time.Second // limits a unary call without a deadline, or with a later one
)

// server implements the gRPC services. A method decodes the request, makes one call, and encodes the answer. The
// interceptors turn errors into gRPC errors.
type server struct {
	kringv1.UnimplementedCoordinatorServiceServer
	kringv1.UnimplementedOperationsServiceServer
	kringv1.UnimplementedCoordinatorsServiceServer
	kringv1.UnimplementedAccessServiceServer
	kringv1.UnimplementedBackupControlServiceServer
	*Coordinator
}

func (c *Coordinator) newServer() *grpc.Server {
	options := append(codec.ServerOptions(),
		grpc.ChainUnaryInterceptor(c.interceptUnary), grpc.ChainStreamInterceptor(c.interceptStream))
	options = append(options, guard.ServerOptions(c.checkToken, c.audit)...)
	s := grpc.NewServer(append(options, c.cfg.GRPCOptions...)...)
	kringv1.RegisterCoordinatorServiceServer(s, server{Coordinator: c})
	kringv1.RegisterOperationsServiceServer(s, server{Coordinator: c})
	kringv1.RegisterCoordinatorsServiceServer(s, server{Coordinator: c})
	kringv1.RegisterAccessServiceServer(s, server{Coordinator: c})
	kringv1.RegisterBackupControlServiceServer(s, server{Coordinator: c})
	kringv1.RegisterFenceControlServiceServer(s, fenceServer{c: c})
	if c.cfg.Services != nil {
		c.cfg.Services(s)
	}
	return s
}

func (s server) Register(ctx context.Context, req *kringv1.RegisterRequest) (*kringv1.RegisterResponse, error) {
	return runOnLeader(ctx, s.Coordinator, "Register", req, s.registerNode, peerClient.Register)
}

func (s server) Heartbeat(ctx context.Context, req *kringv1.HeartbeatRequest) (*kringv1.HeartbeatResponse, error) {
	return runOnLeader(ctx, s.Coordinator, "Heartbeat", req, s.handleHeartbeat, peerClient.Heartbeat)
}

func (s server) ChangePartition(ctx context.Context, req *kringv1.ChangePartitionRequest) (*kringv1.ChangePartitionResponse, error) {
	return runOnLeader(ctx, s.Coordinator, "ChangePartition", req, s.changePartition, peerClient.ChangePartition)
}

func (s server) ChangePartitions(ctx context.Context, req *kringv1.ChangePartitionsRequest) (*kringv1.ChangePartitionsResponse, error) {
	return runOnLeader(ctx, s.Coordinator, "ChangePartitions", req, s.changePartitions, peerClient.ChangePartitions)
}

func (s server) RecoverPartitions(
	ctx context.Context, req *kringv1.RecoverPartitionsRequest,
) (*kringv1.RecoverPartitionsResponse, error) {
	return runOperatorChange(ctx, s.Coordinator, "RecoverPartitions", req, s.recoverPartitions, peerClient.RecoverPartitions)
}

func (s server) RaiseLevel(ctx context.Context, req *kringv1.RaiseLevelRequest) (*kringv1.RaiseLevelResponse, error) {
	return runOperatorChange(ctx, s.Coordinator, "RaiseLevel", req, s.raiseClusterLevel, peerClient.RaiseLevel)
}

// GetCluster returns the leader's view. If the leader's view is unavailable, it returns what this coordinator knows
// itself. That answer names no leader and says what is missing, so that the caller can ask other coordinators.
func (s server) GetCluster(ctx context.Context, req *kringv1.GetClusterRequest) (*kringv1.GetClusterResponse, error) {
	resp, err := runOnLeader(ctx, s.Coordinator, "GetCluster", req, s.getCluster, peerClient.GetCluster)
	if err != nil && ctx.Err() == nil && !isForwarded(ctx) {
		return s.clusterWithoutLeader(err)
	}
	return resp, err
}

func (s server) Locate(_ context.Context, req *kringv1.LocateRequest) (*kringv1.LocateResponse, error) {
	return s.locate(req)
}

func (c *Coordinator) locate(req *kringv1.LocateRequest) (*kringv1.LocateResponse, error) {
	t := c.mapFeed.table()
	if !t.Formed() {
		return nil, kverr.Retry(kverr.Unavailable, noLeaderRetryDelay, "the cluster has not formed yet: "+c.waitReasonText())
	}
	var id ring.PartitionID
	switch target := req.GetTarget().(type) {
	case *kringv1.LocateRequest_Key:
		if len(target.Key) == 0 {
			return nil, kverr.New(kverr.BadRequest, "the key is empty")
		}
		if len(target.Key) > ring.MaxKeyBytes {
			return nil, kverr.Newf(kverr.KeyTooLong, "the key has %d bytes, at most %d", len(target.Key), ring.MaxKeyBytes)
		}
		id = ring.PartitionOf(target.Key, t.Settings.Partitions)
	case *kringv1.LocateRequest_Partition:
		id = ring.PartitionID(target.Partition)
	default:
		return nil, kverr.New(kverr.BadRequest, "name a key or a partition")
	}
	if t.Partition(id) == nil {
		return nil, kverr.Newf(kverr.BadRequest, "partition %d: there are 0 to %d", id, len(t.Partitions)-1)
	}
	owners, err := c.preferredNodes.All(t)
	if err != nil {
		return nil, kverr.Newf(kverr.Internal, "preferred node: %v", err)
	}
	l, err := t.LocatePartition(id, owners)
	if err != nil {
		return nil, kverr.Newf(kverr.Internal, "%v", err)
	}
	return ringpb.FromLocation(&l), nil
}

// interceptUnary handles every unary call. It limits the number and the duration of calls, counts them, survives panics, and
// encodes errors.
func (c *Coordinator) interceptUnary(ctx context.Context, req any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (resp any, err error) {
	defer func() {
		c.panicToError(recover(), info.FullMethod, &err)
		c.metrics.calls.WithLabelValues(methodLabel(info.FullMethod), codeLabel(err)).Inc()
		err = kverr.ToGRPC(err)
	}()
	select {
	case c.callSlots <- struct{}{}:
		defer func() { <-c.callSlots }()
	default:
		return nil, kverr.Retry(kverr.Busy, noLeaderRetryDelay, "this coordinator has reached its limit of concurrent calls: ask again later")
	}
	c.metrics.inFlight.Inc()
	defer c.metrics.inFlight.Dec()
	if err := guard.CheckCluster(ctx, c.fsm.clusterID()); err != nil {
		return nil, err
	}
	if info.FullMethod == kringv1.DiagnosisService_GetDiagnosis_FullMethodName {
		return handler(ctx, req) // a profile takes longer than callTimeout, and has its own limit
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	return handler(ctx, req)
}

func (c *Coordinator) interceptStream(srv any, stream grpc.ServerStream, info *grpc.StreamServerInfo, handler grpc.StreamHandler) (err error) {
	defer func() {
		c.panicToError(recover(), info.FullMethod, &err)
		c.metrics.calls.WithLabelValues(methodLabel(info.FullMethod), codeLabel(err)).Inc()
		err = kverr.ToGRPC(err)
	}()
	if err := guard.CheckCluster(stream.Context(), c.fsm.clusterID()); err != nil {
		return err
	}
	return handler(srv, stream)
}

// panicToError turns the panic of a call into an error. Other calls and raft continue.
func (c *Coordinator) panicToError(panicked any, method string, err *error) {
	if panicked == nil {
		return
	}
	c.cfg.Logger.Error("a call panicked", "method", method, "panic", panicked, "stack", string(debug.Stack()))
	*err = kverr.New(kverr.Internal, "the coordinator met a defect: see its log")
}

func methodLabel(full string) string {
	for i := len(full) - 1; i >= 0; i-- {
		if full[i] == '/' {
			return full[i+1:]
		}
	}
	return full
}

// stopServer waits until all streams and calls in progress have ended. After the timeout it cancels the rest.
func stopServer(s *grpc.Server, timeout time.Duration) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		s.GracefulStop()
	}()
	select {
	case <-done:
	case <-time.After(timeout):
		s.Stop()
		<-done
	}
}

// serve answers calls until the server is stopped.
func (c *Coordinator) serve(s *grpc.Server) error {
	if err := s.Serve(c.cfg.Listener); err != nil && !errors.Is(err, grpc.ErrServerStopped) {
		return err
	}
	return nil
}
