package node

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kringdb/kring/node/internal/wire"
	"github.com/kringdb/kring/proto/codec"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

const (
	backupPatience = time.Second // how long a call waits for the rate limit of moves
	// backupBucket is no partition, so backups share the limit of moves and never that of re-replications.
	backupBucket = ring.PartitionID(ring.MaxPartitions)
)

// backupServer serves backups and restores.
type backupServer struct {
	kringv1.UnimplementedBackupServiceServer
	node *Node
}

// backupLoad is the work that a node does for backups and restores.
type backupLoad struct {
	pages  atomic.Int64 // being read
	active atomic.Bool  // since the last heartbeat; the coordinators then guard the client latency

	drawRun sync.Once
	run     uint64
}

// admit returns a gRPC error unless this node may take part in the caller's backup.
func (s backupServer) admit(ctx context.Context) error {
	if s.node.level() < ring.BackupLevel { // the gateway knows a higher one, so this node soon does
		return kverr.ToGRPC(kverr.Retry(kverr.Unavailable, wire.RetryAfter, "this node does not know the cluster level for backups yet"))
	}
	return s.node.checkCluster(ctx)
}

// ReserveBytes waits until the rate limit of moves allows a restore to write.
func (s backupServer) ReserveBytes(ctx context.Context, req *kringv1.ReserveBytesRequest) (*kringv1.ReserveBytesResponse, error) {
	if err := s.admit(ctx); err != nil {
		return nil, err
	}
	return &kringv1.ReserveBytesResponse{Postponed: !s.reserve(ctx, int(min(req.GetBytes(), codec.MaxMessageBytes)))}, nil
}

// reserve takes bytes from the rate limit of moves. It returns false if that is not possible within backupPatience.
func (s backupServer) reserve(ctx context.Context, bytes int) bool {
	s.node.backups.active.Store(true)
	ctx, cancel := context.WithTimeout(ctx, backupPatience)
	defer cancel()
	if s.node.pacer.wait(ctx, backupBucket, bytes, backupPatience, func() error { return nil }) != nil {
		return false
	}
	s.node.pacedSent.Add(uint64(bytes))
	return true
}

// charge takes bytes from the rate limit of moves, even if that overdraws it.
func (s backupServer) charge(bytes int) {
	(&linkPace{pacer: s.node.pacer}).Sent(backupBucket, bytes)
	s.node.pacedSent.Add(uint64(bytes))
}
