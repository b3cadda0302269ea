// Package backup reads a node's keys and logs for backups, and paces restores. The moment of a backup needs the engine, so
// node/backup_hold.go serves those calls.
package backup

import (
	"context"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/kringdb/kring/internal/backoff"
	"github.com/kringdb/kring/node/internal/host"
	"github.com/kringdb/kring/node/internal/replica"
	"github.com/kringdb/kring/node/internal/wire"
	"github.com/kringdb/kring/proto/codec"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

const (
	reserveTimeout = time.Second // how long a call waits for the rate limit of moves
	busyRetryAfter = 50 * time.Millisecond
)

// Server serves backups and restores.
type Server struct {
	kringv1.UnimplementedBackupServiceServer
	Config
	processID     uint64 // random ID of this process; never 0
	pagesInFlight atomic.Int64
	usedRateLimit atomic.Bool // WasActive resets it
}

// Config is what a Server needs of its node.
type Config struct {
	host.Host
	Position      func(ring.PartitionID) (replica.Position, bool) // false: the node is not the open primary
	WaitForBudget func(ctx context.Context, bytes int) error      // waits for the rate limit of moves, and takes bytes from it
	ChargeBudget  func(bytes int)                                 // takes bytes from that limit, even if that overdraws it
	// RateBesideClients returns that limit in bytes a second, or 0 if there are no clients.
	RateBesideClients func() uint64
	// DiskHistories returns the history of this data directory. brief omits the earlier starts.
	DiskHistories func(t *ring.Table, brief bool) []*kringv1.DiskHistory
}

func New(cfg Config) *Server { return &Server{Config: cfg, processID: rand.Uint64() | 1} }

// WasActive reports whether a backup or restore has used the rate limit since the last call. The throttle then watches client latency.
func (s *Server) WasActive() bool { return s.usedRateLimit.Swap(false) }

// Admit returns a gRPC error unless this node may take part in the caller's backup.
func (s *Server) Admit(ctx context.Context) error {
	if s.Table() == nil {
		return kverr.ToGRPC(wire.ErrNoMap)
	}
	return s.CheckCluster(ctx)
}

// ReserveBytes waits until the rate limit of moves allows a restore to write.
func (s *Server) ReserveBytes(ctx context.Context, req *kringv1.ReserveBytesRequest) (*kringv1.ReserveBytesResponse, error) {
	if err := s.Admit(ctx); err != nil {
		return nil, err
	}
	reserved := s.tryReserveBytes(ctx, int(min(req.GetBytes(), codec.MaxMessageBytes)))
	return &kringv1.ReserveBytesResponse{Postponed: !reserved, PaceBytesPerSecond: s.RateBesideClients()}, nil
}

// tryReserveBytes takes bytes from the rate limit of moves. It returns false if that is not possible within
// reserveTimeout.
func (s *Server) tryReserveBytes(ctx context.Context, bytes int) bool {
	s.usedRateLimit.Store(true)
	ctx, cancel := context.WithTimeout(ctx, reserveTimeout)
	defer cancel()
	return s.WaitForBudget(ctx, bytes) == nil
}

// AwaitApplied returns when the store has the entries up to these positions, or a gRPC error. An export relies on that:
// it lists the keys afterwards, and reads only the later entries from the logs.
func (s *Server) AwaitApplied(ctx context.Context, positions []*kringv1.BackupPosition) error {
	// usually, one write to the store is left
	wait := backoff.Backoff{Base: 100 * time.Microsecond, Max: busyRetryAfter}
	for _, at := range positions {
		for {
			// The next primary opens only after it has applied all committed entries.
			if p, open := s.Position(ring.PartitionID(at.GetPartition())); !open || p.Applied >= at.GetSeq() {
				break
			}
			if !backoff.Sleep(ctx, wait.NextWithoutJitter()) {
				return kverr.ToGRPC(kverr.As(ctx.Err()))
			}
		}
	}
	return nil
}

// PositionAt returns the position of entry seq in the log of a primary at p.
func (s *Server) PositionAt(p replica.Position, seq uint64) *kringv1.BackupPosition {
	return &kringv1.BackupPosition{
		Partition: uint32(p.Partition), Seq: seq, Epoch: uint64(p.Epoch), SeqFloor: p.SeqFloor, Joiners: p.Joiners, Run: s.processID,
	}
}
