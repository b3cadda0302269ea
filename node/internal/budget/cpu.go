package budget

import (
	"context"
	"runtime"
	"time"

	"github.com/kringdb/kring/internal/backoff"
	"github.com/kringdb/kring/internal/movecost"
	"github.com/kringdb/kring/internal/stall"
	"github.com/kringdb/kring/node/internal/pacer"
	"github.com/kringdb/kring/ring"
)

const (
	// busyChunkBytes is the size of a snapshot's chunks while clients send requests. It is about a millisecond of work,
	// for which a request may wait.
	busyChunkBytes = 128 << 10
	// A busy Go process polls the network only every 10 ms, so requests would starve without a pause after each chunk.
	minPause = time.Millisecond
	// A move costs moveCostFactor times its work on snapshots. The rest is gRPC's transport, syncs and decisions.
	moveCostFactor = 2
	// A byte of a backup or a restore costs sideJobCostFactor times as much as one of a snapshot, because it also
	// passes a gateway, or the logs of all copies.
	sideJobCostFactor = 4
)

// ObserveCPU sets the CPU time that moves get beside clients. cores is the node's quota, and busy is the part of it
// that moves could not have used in the last second. The share goes halfway to its new value, because an error in the
// estimate of the moves' own time would otherwise make it swing.
func (b *Budget) ObserveCPU(cores, busy float64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.cores, b.cpuShare = cores, (b.cpuShare+movecost.Share(busy)*float64(1-b.currentLimits.GetSharedCpu()))/2
	b.applyCPUShare()
}

// applyCPUShare passes cpuShare to the pacer and to sideJobBucket. mu must be held.
func (b *Budget) applyCPUShare() {
	b.pacer.SetShare(pacer.Move, b.cpuShare)
	b.pacer.SetShare(pacer.Rereplication, max(b.cpuShare, movecost.MinRereplicationShare))
	rate := 0.0
	if b.currentLimits.GetTimePermille() > 0 {
		rate = b.cpuShare * b.cores * movecost.BytesPerCoreSecond / sideJobCostFactor
	}
	b.sideJobBucket.setRate(rate, time.Now())
}

// Work is the time of some work on a snapshot.
type Work struct {
	CPUTime time.Duration
	Took    time.Duration // only reported, because it includes waits in which requests have run
}

// Do calls f, and adds its time to w. Only the CPU time of f's own thread is the same on a busy node, under a CPU quota
// and on a slow disk. No estimate from bytes would hold on both fast and slow processors.
func (w *Work) Do(f func() error) error {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	began, used := time.Now(), stall.ThreadCPU()
	err := f()
	w.CPUTime += stall.ThreadCPU() - used
	w.Took += time.Since(began)
	return err
}

// Yield pauses after the work on a chunk until moves are within their share of the CPU time, if there are clients.
// A move that hurries is exempt from its sender's share.
func (b *Budget) Yield(ctx context.Context, id ring.PartitionID, w Work) {
	cost := moveCostFactor * w.CPUTime
	b.workNanos.Add(int64(w.Took))
	b.cpuNanos.Add(int64(cost))
	if !b.HasClients() {
		return
	}
	job, turn, began := pacer.Move, b.movePause, time.Now()
	if b.IsRereplication(id) {
		job, turn = pacer.Rereplication, b.rereplicationPause
	}
	hurries := b.hurries(id)
	if hurries {
		turn = make(chan struct{}, 1) // it must not wait for the pause of another stream
	}
	select {
	case <-ctx.Done():
	case turn <- struct{}{}:
		earliest := time.Now().Add(minPause)
		b.pacer.PauseAfter(ctx, job, cost, pacer.UrgentIf(hurries))
		backoff.Sleep(ctx, time.Until(earliest))
		<-turn
	}
	b.yieldNanos.Add(int64(time.Since(began)))
}

// hurries reports whether a partition has a rate from SetMinRates.
func (b *Budget) hurries(id ring.PartitionID) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.minRateBuckets[id] != nil
}

// TakeCPUTime estimates the CPU time of moves since the last call.
func (b *Budget) TakeCPUTime() time.Duration { return time.Duration(b.cpuNanos.Swap(0)) }
