package survey

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/phase"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

const get, put = kringv1.Op_OP_GET, kringv1.Op_OP_PUT

func newMeter() *Meter { return NewMeter(func() uint32 { return 50 }) }

func TestKeysOfATransactionCountForTheirPartitions(t *testing.T) {
	m, want := newMeter(), make(Counts, 50)
	a, b, c := []byte("a"), []byte("d"), []byte("c")
	m.CountRequest(&kringv1.Request{Op: kringv1.Op_OP_TRANSACT, Partition: m.partitionOf(a), Parts: []*kringv1.Request_Part{
		{Op: put, Key: a}, {Key: b}, {Op: put, Key: c}, {Op: put, Key: []byte("{c}2")},
	}}, 100)
	want[m.partitionOf(a)] = Count{Writes: 1, Bytes: 100, PrimaryLoad: 1}
	want[m.partitionOf(b)] = Count{Reads: 1, PrimaryLoad: 1}
	want[m.partitionOf(c)] = Count{Writes: 2, PrimaryLoad: 2}
	require.Equal(t, want, m.Read())
}

func TestListingCountsByKeysAndBytes(t *testing.T) {
	m, key := newMeter(), []byte("k")
	m.CountScan([]ring.PartitionID{3}, &kringv1.ScanResponse{Count: 2 * keysPerRequest})
	m.CountScan([]ring.PartitionID{3}, &kringv1.ScanResponse{Items: []*kringv1.ScanResponse_Item{{Key: key, Value: make([]byte, 48<<10-1)}}})
	require.Equal(t, Count{Reads: 3, PrimaryLoad: 3}, m.Read()[3])
	require.Equal(t, Count{Reads: 1, Bytes: 48 << 10, PrimaryLoad: 4}, m.Read()[m.partitionOf(key)])
}

func TestRatesFollowTheLoad(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMeter()
		go m.Run(t.Context(), phase.Phase{})
		send := func(seconds int, rates map[uint32]int) (shown map[uint32]float64) {
			for range seconds {
				for id, rate := range rates {
					for range rate {
						m.CountRequest(&kringv1.Request{Op: get, Partition: id, Near: id == 8}, 10)
					}
				}
				<-time.After(time.Second)
				synctest.Wait()
				shown = map[uint32]float64{}
				for _, row := range m.Busiest(10) {
					shown[row.GetPartition()] = row.GetReadsPerSecond()
				}
			}
			return shown
		}
		require.Empty(t, send(20, nil))
		require.Equal(t, map[uint32]float64{7: 200, 8: 50}, send(2, map[uint32]int{7: 200, 8: 50, 9: 5}), "idle time does not count")
		require.Equal(t, map[uint32]float64{7: 3000}, send(5, map[uint32]int{7: 3000, 8: 20}), "less than 1% does not stand out")
		require.Equal(t, map[uint32]float64{7: 2400}, send(1, nil))
		require.Empty(t, send(4, nil))
	})
}
