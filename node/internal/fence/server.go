package fence

import (
	"context"
	"time"

	"github.com/kringdb/kring/internal/backoff"
	"github.com/kringdb/kring/node/internal/replica"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

const (
	pollTimeout = time.Second // limits each step of a call; the gateway then asks again
	// A short restore waits for two fences, so the first polls come quickly.
	minPollInterval, maxPollInterval = 250 * time.Microsecond, 5 * time.Millisecond
)

// Server serves AwaitFence.
type Server struct {
	kringv1.UnimplementedFenceServiceServer
	Gate

	CheckCluster    func(context.Context) error
	LogStatuses     func() []replica.Status
	LeasedPositions func() []replica.Position // positions of the partitions for which the node has the lease
}

// AwaitFence implements the call of that name. An answered write may still be in a log, if its outcome was unknown. So the call
// also waits until the logs are applied up to their present ends, and until the transactions in them are complete.
func (s *Server) AwaitFence(ctx context.Context, req *kringv1.AwaitFenceRequest) (*kringv1.AwaitFenceResponse, error) {
	if err := s.CheckCluster(ctx); err != nil {
		return nil, err
	}
	f, err := s.awaitDrained(ctx, req.GetNumber())
	if err != nil {
		return nil, kverr.ToGRPC(err)
	}
	ends := make(map[ring.PartitionID]replica.Status)
	for _, log := range s.LogStatuses() {
		ends[log.Partition] = log
	}
	resp := &kringv1.AwaitFenceResponse{Number: f.Number}
	err = poll(ctx, "earlier writes are still in its logs", func() bool {
		resp.Partitions = nil
		for _, p := range s.LeasedPositions() {
			switch end := ends[p.Partition]; {
			case end.Epoch != p.Epoch: // the gateway asks again
			case refusesWrites(f) && p.Applied < end.Last:
				return false
			case f.Closed() && p.Unsettled: // beside a closed range, the transactions on other keys never pause
				return false
			default:
				resp.Partitions = append(resp.Partitions, &kringv1.BackupPosition{Partition: uint32(p.Partition), Epoch: uint64(p.Epoch)})
			}
		}
		return true
	})
	return resp, kverr.ToGRPC(err)
}

// poll waits until done returns true. After pollTimeout, it returns the reason as an error.
func poll(ctx context.Context, reason string, done func() bool) error {
	ctx, cancel := context.WithTimeout(ctx, pollTimeout)
	defer cancel()
	for wait := (backoff.Backoff{Base: minPollInterval, Max: maxPollInterval}); !done(); {
		if !backoff.Sleep(ctx, wait.Next()) {
			return kverr.New(kverr.Unavailable, reason)
		}
	}
	return nil
}
