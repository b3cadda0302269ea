package node

import (
	"context"
	"time"

	"github.com/kringdb/kring/internal/role/restoring"
	"github.com/kringdb/kring/node/internal/backup"
	"github.com/kringdb/kring/node/internal/fence"
	"github.com/kringdb/kring/node/internal/replica"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/ringpb"
)

// The moment of a backup. A gateway makes every primary hold. When all have answered, at a time T, it ends the holds and
// gets the positions. A node returns a position only if its hold has lasted until then, and if it has the lease.
//
//   - The position covers nothing that was committed after T, because the node has taken no entry since before T.
//   - It covers everything that a client has seen before T, because the lease rules out a later primary.
//
// So if a write is in the backup, then so is every write that was acknowledged or read before it was sent.
//
// A transaction over several partitions is several entries, and the holds could fall between them. So a hold returns no
// position that covers a decision without the entry that forgets it. To make such positions rare, the gateway first makes
// every primary pause its decisions and complete the earlier ones.

const (
	maxHoldDuration = time.Second
	// After a hold, a node refuses the next one for holdCooldownFactor times as long. So callers cannot stop the writes.
	holdCooldownFactor = 4
	// backupLogRetention is how long a node keeps more of its log after a backup has asked for positions.
	backupLogRetention = 2 * time.Minute
)

// backupServer adds the calls that need the engine to those of package backup.
type backupServer struct {
	*backup.Server
	engine *engine
	fence  *fence.Gate
}

// backupState is what the engine knows of backups. engine.mu guards it.
type backupState struct {
	holdID            uint64 // while it is not 0, applyLoop takes no entries
	holdStartedAt     replica.Time
	holdTimer         *time.Timer // ends the hold
	holdCooldownUntil replica.Time
	retainLogUntil    replica.Time

	pauseID            uint64 // the hold for which decisions are paused; 0: none
	pausedSince        replica.Time
	pauseCooldownUntil replica.Time  // no pause begins before this time
	decisionsDrained   chan struct{} // closed and set to nil once no decision is left; nil: no call waits for that
}

// HoldWrites stops applying entries until GetPositions ends the hold, or until its time is over.
func (s backupServer) HoldWrites(ctx context.Context, req *kringv1.HoldWritesRequest) (*kringv1.HoldWritesResponse, error) {
	if err := s.Admit(ctx); err != nil {
		return nil, err
	}
	id, limit := req.GetHold(), time.Duration(req.GetMillis())*time.Millisecond
	if id == 0 || limit > maxHoldDuration {
		return nil, kverr.ToGRPC(kverr.Newf(kverr.BadRequest, "a hold has a number, and lasts at most %v", maxHoldDuration))
	}
	if len(req.GetPrefix()) > 0 {
		return &kringv1.HoldWritesResponse{}, kverr.ToGRPC(s.fence.Pause(id, req.GetPrefix(), limit))
	}
	e := s.engine
	if req.GetDecisions() {
		return &kringv1.HoldWritesResponse{}, kverr.ToGRPC(e.pauseDecisions(ctx, id, limit))
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	b, now := &e.backup, e.now()
	if b.holdID != 0 || now < b.holdCooldownUntil {
		return nil, kverr.ToGRPC(kverr.Retry(kverr.Busy, time.Duration(max(b.holdCooldownUntil-now, 0)), "this node has just held writes for a backup"))
	}
	b.holdID, b.holdStartedAt = id, now
	b.holdTimer = time.AfterFunc(limit, func() {
		e.mu.Lock()
		defer e.mu.Unlock()
		e.endWriteHold(id)
	})
	return &kringv1.HoldWritesResponse{}, nil
}

// pauseDecisions pauses the decisions of transactions until GetPositions ends the hold, or until limit has passed. It returns
// when all earlier decisions are forgotten.
func (e *engine) pauseDecisions(ctx context.Context, id uint64, limit time.Duration) error {
	settled := make(chan struct{})
	var rest time.Duration
	e.withCore(func(now replica.Time, core *replica.Core) {
		b := &e.backup
		if rest = time.Duration(b.pauseCooldownUntil - now); rest <= 0 {
			b.pauseID, b.pausedSince, b.pauseCooldownUntil, b.decisionsDrained = id, now, now+replica.Time((1+holdCooldownFactor)*limit), settled
			core.Step(now, &replica.Pause{Until: now + replica.Time(limit)})
		}
	})
	if rest > 0 {
		return kverr.Retry(kverr.Busy, rest, "this node has just paused transactions for a backup")
	}
	select {
	case <-settled:
		return nil
	case <-time.After(limit):
		return kverr.New(kverr.Unavailable, "a transaction waits for one of its partitions: see kring status")
	case <-ctx.Done():
		return ctx.Err()
	}
}

// resumeDecisions ends the pause of decisions that belongs to a hold.
func (e *engine) resumeDecisions(id uint64) {
	e.withCore(func(now replica.Time, core *replica.Core) {
		if b := &e.backup; id != 0 && b.pauseID == id {
			b.pauseID, b.pauseCooldownUntil = 0, min(b.pauseCooldownUntil, now+holdCooldownFactor*(now-b.pausedSince))
			core.Step(now, &replica.Pause{})
		}
	})
}

// endWriteHold ends a hold and returns how long it has lasted, or false if it has ended before. mu must be held.
func (e *engine) endWriteHold(id uint64) (time.Duration, bool) {
	b, now := &e.backup, e.now()
	if b.holdID != id {
		return 0, false
	}
	held := time.Duration(now - b.holdStartedAt)
	b.holdTimer.Stop()
	b.holdID, b.holdCooldownUntil = 0, now+replica.Time(holdCooldownFactor*min(held, maxHoldDuration))
	wake(e.applyReady)
	return held, true
}

// GetPositions returns the positions of the partitions for which this node has the lease.
func (s backupServer) GetPositions(ctx context.Context, req *kringv1.GetPositionsRequest) (*kringv1.BackupPositions, error) {
	if err := s.Admit(ctx); err != nil {
		return nil, err
	}
	resp, err := s.takenPositions(req)
	if err != nil || req.GetHold() != 0 || req.GetStream() {
		return resp, err
	}
	return resp, s.AwaitApplied(ctx, resp.GetPartitions())
}

// takenPositions ends the request's hold, and returns how far the engine has taken entries to apply them.
func (s backupServer) takenPositions(req *kringv1.GetPositionsRequest) (*kringv1.BackupPositions, error) {
	e, disks := s.engine, s.DiskHistories(s.Table(), req.GetStream())
	defer e.resumeDecisions(req.GetHold())
	e.mu.Lock()
	defer e.mu.Unlock()
	now := e.now()
	resp := &kringv1.BackupPositions{UnixMillis: int64(e.clock.millis(now)), Disks: disks}
	// A restore that lacks a write in these positions cannot end before the hold does, so its range is still closed.
	settings := s.Table().Settings
	resp.Restoring = []byte(restoring.ClosedIn(s.fence.CurrentFence().Restoring))
	resp.DefaultTtls, resp.Revision = ringpb.FromDefaultTTLs(settings.DefaultTTLs), &settings.Revision
	if req.GetHold() != 0 {
		held, ok := e.endWriteHold(req.GetHold())
		if !ok {
			return nil, kverr.ToGRPC(kverr.New(kverr.Unavailable, "its hold of writes ended before all nodes had answered"))
		}
		resp.HeldMicros = uint64(held.Microseconds())
	}
	if !req.GetStream() { // a continuous backup never stops asking, and a longer recent log makes restarts slower
		e.backup.retainLogUntil = now + replica.Time(backupLogRetention)
	}
	for _, p := range e.core.LeasedPositions(now) {
		if p.Unsettled && req.GetHold() != 0 {
			return nil, kverr.ToGRPC(kverr.Newf(kverr.Unavailable, "a transaction of partition %d is not complete", p.Partition))
		}
		at := s.PositionAt(p, p.Taken)
		at.Unsettled = p.FirstUnconfirmed
		resp.Partitions = append(resp.Partitions, at)
	}
	return resp, nil
}

func (e *engine) position(id ring.PartitionID) (replica.Position, bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.core.PositionOf(id)
}
