package cold

import (
	"fmt"
	"slices"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/volume"
	"github.com/kringdb/kring/node/internal/pacer"
)

// rig is a queue in front of a volume.
type rig struct {
	*Disk
	volume volume.Volume
}

// served is the outcome of a load.
type served struct {
	used, background float64       // shares: of the nearer limit, and of the slots
	sync             time.Duration // the 95th percentile
}

// load runs the log, callers that read so many bytes, and writers of pieces. It measures after the first second.
func (r *rig) load(l volume.Limits, callers, bytes, writers int) (s served) {
	const seconds = 3
	r.volume.Limit(l)
	measured := time.Now().Add(time.Second)
	var all sync.WaitGroup
	var mu sync.Mutex
	var slots [numClasses]float64
	var syncs []time.Duration
	repeat := func(like operation, pause time.Duration) {
		for ; time.Since(measured) < seconds*time.Second; <-time.After(pause) {
			o, asked := like, time.Now()
			r.queue.acquire(&o)
			began := time.Now()
			r.volume.Read(o.bytes)
			r.queue.release(&o, time.Since(began))
			mu.Lock()
			if began.After(measured) && time.Since(measured) < seconds*time.Second {
				slots[o.class] += float64(o.slots())
				if o.class == classLog {
					syncs = append(syncs, time.Since(asked))
				}
			}
			mu.Unlock()
		}
	}
	all.Go(func() { repeat(operation{class: classLog, bytes: 4096}, 10*time.Millisecond) })
	for range callers {
		all.Go(func() { repeat(operation{class: classRequest, bytes: bytes}, 0) })
	}
	for range writers {
		all.Go(func() { repeat(operation{class: classBackground, write: true, bytes: PieceBytes}, 0) })
	}
	<-time.After(time.Second)
	before := r.volume.Totals()
	<-time.After(seconds * time.Second)
	after := r.volume.Totals()
	all.Wait()
	slices.Sort(syncs)
	s.used = float64(after.Reads-before.Reads) / float64(seconds*l.Operations)
	s.used = max(s.used, float64(after.ReadBytes-before.ReadBytes)/float64(seconds*l.Bytes))
	s.background = 1 - slots[classRequest]/(slots[classUrgent]+slots[classBackground]+slots[classRequest])
	s.sync = syncs[len(syncs)*95/100]
	return s
}

// One queue meets all volumes in turn, so it must also follow limits that fall and rise.
func TestQueueFillsAnyVolumeAndKeepsSyncsShort(t *testing.T) {
	const ms = time.Millisecond
	for _, load := range []struct{ callers, bytes, writers int }{
		{64, 4096, 0}, {64, 100 << 10, 0}, {0, 0, 16}, {64, 4096, 16},
	} {
		synctest.Test(t, func(t *testing.T) {
			r, previous := &rig{Disk: New(pacer.New())}, ms
			for _, c := range []struct {
				operations, bytes int
				latency, sync     time.Duration
			}{
				{3000, 125e6, ms, 15 * ms}, {120, 25e6, 2 * ms, 60 * ms}, {500, 100e6, 2 * ms, 35 * ms},
				{3000, 20e6, ms, 60 * ms}, {2000, 200e6, 10 * ms, 30 * ms}, {4000, 500e6, ms / 10, 25 * ms},
			} {
				limits := volume.Limits{Operations: c.operations, Bytes: c.bytes, Latency: c.latency}
				// The queue accepts such a latency in steps, one for each drain.
				if c.latency > r.queue.depth.allowedLatency(previous) {
					r.load(limits, load.callers, load.bytes, load.writers)
				}
				previous = c.latency
				s, name := r.load(limits, load.callers, load.bytes, load.writers), fmt.Sprint(load, limits)
				assert.Greater(t, s.used, 0.85, name)
				assert.Less(t, s.sync, c.sync, name)
				if load.callers > 0 && load.writers > 0 {
					assert.InDelta(t, 1./3, s.background, 0.05, name)
				}
			}
		})
	}
}

// A quota stops the process for 18 ms of each 20 ms. Operations that end meanwhile return late, although the device
// has no queue.
func TestCPUQuotaIsNotTakenForASlowDisk(t *testing.T) {
	const ms = time.Millisecond
	depthAfter := func(schedulingDelay, deviceQueue time.Duration) int {
		d, now := New(pacer.New()), time.Now()
		d.SetSchedulingDelay(schedulingDelay)
		d.queue.depth.observeLatency(now, &operation{uncontended: true, startedAt: now}, ms/10)
		for i := range 1000 {
			took := ms/10 + time.Duration(i%2)*18*ms + deviceQueue
			now = now.Add(ms / 2)
			o := &operation{slotsInUseAtStart: min(d.QueueDepth(), 32), startedAt: now.Add(-took)}
			d.queue.depth.observeLatency(now, o, took)
		}
		return d.QueueDepth()
	}
	require.LessOrEqual(t, depthAfter(0, 0), 2, "the stops look like a queue")
	require.GreaterOrEqual(t, depthAfter(8*ms, 0), 32)
	require.LessOrEqual(t, depthAfter(8*ms, 50*ms), 2, "a real queue still counts")
}

func TestWorkHasPriorityOnlyWhileRequestsWaitForIt(t *testing.T) {
	for _, operations := range []int{250, 3000} {
		synctest.Test(t, func(t *testing.T) {
			r := &rig{Disk: New(pacer.New())}
			limits := volume.Limits{Operations: operations, Bytes: 125e6, Latency: time.Millisecond}
			defer r.Prioritize(WorkTables)()
			release := r.Prioritize(WorkCopies)
			urgent := r.load(limits, 64, 4096, 16)
			release()
			usual := r.load(limits, 64, 4096, 16)
			assert.Greater(t, urgent.background, 0.55)
			assert.Less(t, urgent.background, 0.9, "reads continue")
			assert.InDelta(t, 1./3, usual.background, 0.05)
			assert.Less(t, urgent.sync, 2*usual.sync)
		})
	}
}

func TestQueuedOperationsInheritPriority(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, served := New(pacer.New()), make(chan WorkKind, numWorkKinds)
		q, first, second := &d.queue, &operation{class: classUrgent}, &operation{class: classBackground}
		q.depth.set(1)
		q.acquire(first)
		q.acquire(second)
		for w := range numWorkKinds {
			go func() {
				o := &operation{class: classBackground, workKind: w}
				q.acquire(o)
				served <- w
				q.release(o, 0)
			}()
			synctest.Wait()
		}
		defer d.Prioritize(WorkTables, WorkLogFiles)()
		q.release(first, 0)
		require.Equal(t, []WorkKind{WorkLogFiles, workManifest, WorkTables}, []WorkKind{<-served, <-served, <-served})
		q.release(second, 0)
		require.Equal(t, WorkCopies, <-served)
	})
}

func TestBurstsDeepenOnlyTheQueueOfADiskWithoutLimits(t *testing.T) {
	depthAfterBursts := func(operations int) (depth int) {
		synctest.Test(t, func(*testing.T) {
			r := &rig{Disk: New(pacer.New())}
			r.load(volume.Limits{Operations: operations, Latency: 2 * time.Millisecond}, 16, 4096, 0)
			for range 30 {
				<-time.After(100 * time.Millisecond)
				var burst sync.WaitGroup
				for range 20 {
					burst.Go(func() {
						o := &operation{class: classRequest, bytes: 4096}
						r.queue.acquire(o)
						r.volume.Read(o.bytes)
						r.queue.release(o, time.Since(o.startedAt))
					})
				}
				burst.Wait()
			}
			depth = r.QueueDepth()
		})
		return depth
	}
	assert.Less(t, depthAfterBursts(500), 10)
	assert.Equal(t, maxDepth, depthAfterBursts(0))
}

func TestAnOvertakenReadDoesNotCountAsAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := &New(pacer.New()).queue
		read := func(count int) { // the device serves the last read first
			reads := slices.Repeat([]operation{{class: classRequest}}, count)
			for i := range reads {
				q.acquire(&reads[i])
			}
			for i := range slices.Backward(reads) {
				<-time.After(time.Millisecond)
				q.release(&reads[i], time.Since(reads[i].startedAt))
			}
		}
		read(1)
		read(5)
		require.Equal(t, time.Millisecond, q.depth.baseLatency[0])
	})
}

func TestAStuckOperationBlocksNoOtherClass(t *testing.T) {
	for stuck := range numClasses {
		synctest.Test(t, func(t *testing.T) {
			q := &New(pacer.New()).queue
			q.depth.set(1)
			q.acquire(&operation{class: stuck})
			for c := range numClasses {
				if c != stuck {
					q.acquire(&operation{class: c})
				}
			}
			require.Equal(t, [numClasses]int{1, 1, 1, 1}, q.running)
		})
	}
}

func TestANewFileReachesTheDeviceInPieces(t *testing.T) {
	var v volume.Volume
	var failure error
	faulty := errorfs.Wrap(v.Files(vfs.NewMem()), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpFileSyncTo {
			return failure
		}
		return nil
	}))
	f, err := New(pacer.New()).WrapFS(faulty).Create("table", vfs.WriteCategoryUnspecified)
	require.NoError(t, err)
	write := func() {
		for range 3 * PieceBytes / 4096 {
			_, err := f.Write(make([]byte, 4096))
			require.NoError(t, err)
		}
	}
	write()
	require.Equal(t, volume.Totals{Writes: 3, WrittenBytes: 3 * PieceBytes}, v.Totals())
	require.NoError(t, f.Sync())
	failure = syscall.EIO
	write()
	failure = nil
	require.ErrorIs(t, f.SyncData(), syscall.EIO, "the device reports a lost piece only once")
	require.ErrorIs(t, f.Close(), syscall.EIO)
}

func TestANewFileKeepsTheErrorOfAnySync(t *testing.T) {
	syncTo := func(f vfs.File) error { _, err := f.SyncTo(1); return err }
	syncs := []func(vfs.File) error{vfs.File.Sync, vfs.File.SyncData, syncTo}
	for _, first := range syncs {
		var failure error
		faulty := errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(errorfs.Op) error { return failure }))
		f, err := New(pacer.New()).WrapFS(faulty).Create("table", vfs.WriteCategoryUnspecified)
		require.NoError(t, err)
		failure = syscall.EIO
		require.ErrorIs(t, first(f), syscall.EIO)
		failure = nil
		for _, later := range syncs {
			require.ErrorIs(t, later(f), syscall.EIO)
		}
	}
}
