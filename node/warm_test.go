package node

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/node/replica"
	"github.com/kringdb/kring/node/store"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// distantStore takes a fixed time for each Head, on the clock of a synctest bubble. A value is as long as its key says.
type distantStore struct {
	store.Store
	latency   time.Duration
	preempted time.Duration // delays the next Head once
	gets      atomic.Int64
}

func (s *distantStore) Head(_ ring.PartitionID, key []byte) (store.Value, int, bool, error) {
	<-time.After(s.latency + s.preempted)
	if s.preempted > 0 {
		s.preempted = 0
	}
	return store.Value{}, map[string]int{"small": 4096, "large": maxWarmBytes + 1}[string(key)], true, nil
}

func (s *distantStore) Get(ring.PartitionID, []byte) (store.Value, bool, error) {
	s.gets.Add(1)
	return store.Value{}, true, nil
}

func TestSlowReadsAreWarmedConcurrently(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began, disk := time.Now(), &distantStore{latency: time.Millisecond}
		s := &session{node: &Node{cfg: Config{Store: disk, Clock: func() replica.Time { return replica.Time(time.Since(began)) }}}}
		frame := &kringv1.BatchRequest{Requests: []*kringv1.Request{
			{Op: kringv1.Op_OP_GET, Key: []byte("large")}, {Op: kringv1.Op_OP_HEAD, Key: []byte("small")},
			{Op: kringv1.Op_OP_PUT, Key: []byte("small")}, {Op: kringv1.Op_OP_GET, Key: []byte("small"), Partition: 1},
		}}
		for range 10 {
			frame.Requests = append(frame.Requests, &kringv1.Request{Op: kringv1.Op_OP_GET, Key: []byte("small")})
		}

		s.noteReads(12, -12*slowRead)
		require.Equal(t, readsFast, s.reads, "the reads were fast")
		s.noteReads(12, -13*slowRead)
		disk.latency, disk.preempted = time.Microsecond, 20*time.Millisecond
		s.warm(frame, 1)
		require.Equal(t, readsFast, s.reads, "one read has waited for a processor")
		require.Less(t, disk.gets.Load(), int64(timedReads), "a busy node repeats only a few reads")

		s.noteReads(12, -13*slowRead)
		disk.latency = time.Millisecond
		s.warm(frame, 1)
		require.Equal(t, readsCold, s.reads)

		began = time.Now()
		disk.gets.Store(0)
		s.warm(frame, 1)
		require.Equal(t, disk.latency, time.Since(began), "twelve reads take the time of one")
		require.EqualValues(t, 10, disk.gets.Load(), "only small values that are wanted, in partitions that exist")
		require.Equal(t, readsCold, s.reads)
		synctest.Wait()
		require.Zero(t, s.node.warmers.Load())

		disk.latency = time.Microsecond
		s.warm(frame, 1)
		require.Equal(t, readsFast, s.reads)
	})
}

func TestWarmingNeedsNoProcessorForItsHelpers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // a wait for the helper is a deadlock
		reads, done := []*kringv1.Request{{Id: 1}, {Id: 2}}, []*kringv1.Request(nil)
		var helper func()
		shareReads(reads, func(req *kringv1.Request) { done = append(done, req) }, func(work func()) { helper = work })
		require.Equal(t, reads, done)
		helper()
		require.Equal(t, reads, done, "a late helper reads nothing")
	})
}
