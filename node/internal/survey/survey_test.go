package survey

import (
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/backoff"
	"github.com/kringdb/kring/node/internal/pacer"
	"github.com/kringdb/kring/node/store"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// node has partitions with records of 1 KiB. On disk they take a tenth. Reading 1 MiB takes 1 ms.
type node struct {
	*Surveyor
	bytes     [50]uint64
	unflushed [50]uint64 // bytes
	churn     [50]store.Churn
	broken    ring.PartitionID
	read      []ring.PartitionID
	worked    time.Duration
	surveys   uint64
	estimates int // calls of Size
	answered  chan struct{}
}

func (n *node) Size(id ring.PartitionID) uint64 {
	n.estimates++
	return (n.bytes[id] - n.unflushed[id]) / 10
}

func (n *node) Churn(id ring.PartitionID) store.Churn { return n.churn[id] }

func (n *node) MeasureCopy(id ring.PartitionID, _ uint64, pause func() bool) (store.Measured, error) {
	n.read = append(n.read, id)
	for range n.bytes[id] >> 20 {
		<-time.After(time.Millisecond)
		n.worked += time.Millisecond
		if !pause() {
			return store.Measured{}, context.Canceled
		}
	}
	if id == n.broken {
		return store.Measured{}, errors.New("damaged")
	}
	return store.Measured{Bytes: n.bytes[id], Records: n.bytes[id] >> 10}, nil
}

func (n *node) write(id ring.PartitionID, bytes uint64) {
	n.bytes[id], n.churn[id].Written, n.churn[id].Changes = n.bytes[id]+bytes, n.churn[id].Written+bytes, n.churn[id].Changes+bytes>>10
}

// trimmedLogs is a store whose logs all lack their beginning.
type trimmedLogs struct{ LogReader }

func (trimmedLogs) Entries(ring.PartitionID, uint64, uint64, int) ([][]byte, error) {
	return nil, store.ErrTrimmed
}

func start(t *testing.T) *node {
	n := &node{broken: 99, answered: make(chan struct{}, 1)}
	var ids []ring.PartitionID
	for id := range ring.PartitionID(len(n.bytes)) {
		n.bytes[id], ids = 1<<20, append(ids, id)
	}
	n.Surveyor = New(Config{
		Store: n, Log: slog.New(slog.DiscardHandler), Primaries: func() []ring.PartitionID { return ids }, OnAnswer: func() { n.answered <- struct{}{} },
		Logs:       trimmedLogs{},
		Pacer:      pacer.New(),
		Load:       NewMeter(func() uint32 { return uint32(len(ids)) }),
		LargestKey: func(context.Context, ring.PartitionID) ([]byte, error) { return []byte("queue"), nil },
	})
	go n.Run(t.Context())
	return n
}

func (n *node) survey(routine bool) *kringv1.CopySizes {
	n.surveys, n.read = n.surveys+1, nil
	n.Request(n.surveys, routine)
	<-n.answered
	synctest.Wait()
	return n.Report()
}

func TestLargePartitionAmongManySmallOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, began := start(t), time.Now()
		n.bytes[49] = 60 << 20
		require.Equal(t, n.bytes[:], n.survey(false).GetBytes())
		require.LessOrEqual(t, 10*n.worked, time.Since(began))
		require.Equal(t, "queue", string(n.survey(true).GetLargestKeys()[0].GetKey()))
		require.Empty(t, n.read, "an idle node reads nothing")
	})
}

// serveRequests keeps the node busy until the test ends.
func (n *node) serveRequests(t *testing.T) {
	go func() {
		for t.Context().Err() == nil {
			for range 10 {
				n.cfg.Pacer.RecordRequest()
			}
			backoff.Sleep(t.Context(), 10*time.Millisecond)
		}
	}()
	synctest.Wait()
}

// A busy node leaves most partitions unread for a long time, and must not estimate those again for each answer.
func TestBusyNodeSpendsLittleOnSurveys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, began := start(t), time.Now()
		n.bytes[49] = 4 << 30
		n.serveRequests(t)
		for range 20 {
			require.NotEmpty(t, n.survey(true).GetUnreadPartitions())
			require.EqualValues(t, 1<<20/10, n.Surveyor.Size(1))
		}
		require.LessOrEqual(t, 50*n.worked, time.Since(began))
		require.LessOrEqual(t, n.estimates, len(n.bytes)+1)

		n.write(1, 1<<20)
		n.bytes[2], n.churn[2].Generation = 0, 1
		require.Equal(t, []uint64{2 << 20 / 10, 0}, n.survey(true).GetUnreadBytes()[1:3])
	})
}

func TestOnlyDoubtfulSizesAreReadAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := start(t)
		n.survey(true)
		n.write(1, 100<<10)
		n.write(2, 500<<10)
		n.write(3, 5<<20)
		n.churn[4].Changes += 1024 // deletes
		n.churn[5].Separated += 2 << 20
		n.churn[6].Generation++
		n.survey(true)
		require.ElementsMatch(t, []ring.PartitionID{2, 3, 4, 5, 6}, n.read)
		n.churn[4].Written += 500 << 10 // overwrites, as before
		n.survey(true)
		require.Empty(t, n.read)
		n.survey(false)
		require.Equal(t, []ring.PartitionID{4}, n.read)
	})
}

// Each partition that the survey reads enters Pebble's block cache. Derived sizes must not gather errors over many surveys.
func TestFewOfAlikePartitionsAreRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, random := start(t), rand.New(rand.NewPCG(1, 2))
		for round := range 100 {
			sizes := n.survey(false).GetBytes()
			require.LessOrEqual(t, len(n.read), len(n.bytes)/4, "round %d", round)
			require.InEpsilonSlice(t, n.bytes[:], sizes, 1.0/toleranceDivisor, "round %d", round)
			for range n.bytes[0] >> 10 * uint64(len(n.bytes)) / 4 {
				id := ring.PartitionID(random.IntN(len(n.bytes)))
				n.write(id, 1<<10)
				if round >= 5 { // an overwrite
					n.bytes[id] -= 1 << 10
				}
			}
		}
	})
}

func TestPartitionWithAnotherTraitIsRead(t *testing.T) {
	usual := traits{previousBytes: 8000, driftBytes: 8000, writtenBytes: 8000, changes: 800, diskBytes: 800, valueFileBytes: 8000}
	var read sizeSamples
	for range minSimilarSamples {
		_, derived := read.estimateSize(usual)
		require.False(t, derived, "too few readings")
		read.add(usual, store.Measured{Bytes: 16000, Records: 1600})
	}
	var other traits
	for name, trait := range map[string]*uint64{
		"before": &other.previousBytes, "written": &other.writtenBytes, "changes": &other.changes, "disk": &other.diskBytes, "separated": &other.valueFileBytes,
	} {
		other = usual
		_, derived := read.estimateSize(other)
		require.True(t, derived)
		*trait /= 2
		_, derived = read.estimateSize(other)
		require.False(t, derived, name)
	}
}

// All partitions get the same writes, which are not on disk yet. Only every second one grows by them.
func TestAllAreReadIfAlikePartitionsDisagree(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := start(t)
		n.survey(true)
		for id := range ring.PartitionID(len(n.bytes)) {
			n.write(id, 1<<20)
			n.unflushed[id] = uint64(id%2) << 20
			n.bytes[id] = 1<<20 + n.unflushed[id]
		}
		require.Equal(t, n.bytes[:], n.survey(true).GetBytes())
	})
}

func TestSlowOrDamagedPartitionsDelayNoAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, began := start(t), time.Now()
		n.bytes[9], n.broken = 400<<20, 1
		first := n.survey(false)
		require.Less(t, time.Since(began), 2*time.Second)
		require.Empty(t, first.GetPartitions())
		require.EqualValues(t, 40<<20, first.GetUnreadBytes()[9])
		<-time.After(time.Minute)
		synctest.Wait()
		second := n.survey(true)
		require.Equal(t, []uint32{1}, second.GetUnreadPartitions())
		require.Contains(t, second.GetBytes(), uint64(400<<20))
	})
}

func TestEachRequestIsReportedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := start(t)
		hot := uint32(ring.PartitionOf([]byte("hot"), 50))
		n.cfg.Load.CountRequest(&kringv1.Request{Partition: hot, Key: []byte("hot")}, 32<<10)
		n.cfg.Load.CountRequest(&kringv1.Request{Partition: hot, Key: []byte("{hot}warm")}, 10)
		n.cfg.Load.CountRequest(&kringv1.Request{Partition: 8, Near: true}, 10)
		n.cfg.Load.CountRequest(&kringv1.Request{Partition: 8, InZone: true}, 10)
		n.cfg.Load.CountRequest(&kringv1.Request{Partition: ring.MaxPartitions}, 10)
		answer := n.survey(true)
		require.Equal(t, []uint32{hot}, answer.GetLoadedPartitions())
		require.Equal(t, []uint64{4}, answer.GetLoads())
		require.Equal(t, []uint32{8}, answer.GetNearPartitions())
		require.Equal(t, []uint64{2}, answer.GetNearLoads())
		require.Equal(t, "hot", string(answer.GetBusiestKeys()[0].GetKey()))
		require.Empty(t, n.survey(true).GetLoads())
	})
}
