package node

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// crowd sends sampled requests to a busy for a given time: perSecond of them, one in hot for the key "hot".
func crowd(b *busy, from time.Time, seconds, perSecond, hot int, op kringv1.Op) time.Time {
	chance := rand.New(rand.NewPCG(1, 2))
	for i := range seconds * perSecond {
		req := &kringv1.Request{Op: op, Partition: uint32(2 + chance.IntN(1000)), Key: fmt.Appendf(nil, "user/%d", chance.IntN(1_000_000))}
		if hot > 0 && i%hot == 0 {
			req.Partition, req.Key = 1, []byte("hot")
		}
		b.count(req, 0, from.Add(time.Duration(i)*time.Second/time.Duration(perSecond)))
	}
	return from.Add(time.Duration(seconds) * time.Second)
}

func TestBusyFindsAHotKey(t *testing.T) {
	var b busy
	now := crowd(&b, time.Unix(1000, 0), 60, 100, 10, kringv1.Op_OP_GET)
	r := b.report(5, now)
	require.Len(t, r.GetKeys(), 1)
	require.Equal(t, "hot", string(r.GetKeys()[0].GetKey()))
	require.Equal(t, uint32(1), r.GetKeys()[0].GetPartition())
	require.InEpsilon(t, 10*busyEvery, r.GetKeys()[0].GetReadsPerSecond(), 0.2)
	require.Zero(t, r.GetKeys()[0].GetWritesPerSecond())
	require.Len(t, r.GetPartitions(), 1)
	require.InEpsilon(t, 10*busyEvery, r.GetPartitions()[0].GetReadsPerSecond(), 0.2)
	require.LessOrEqual(t, len(b.keys.entries), busyEntries)
	require.Len(t, b.keys.index, len(b.keys.entries))

	later := b.report(5, now.Add(10*busyHalf))
	require.Empty(t, later.GetKeys(), "a key that was hot is no longer")
}

func TestBusyRatesAreRightSoon(t *testing.T) {
	var b busy
	now := crowd(&b, time.Unix(1000, 0), 3, 100, 2, kringv1.Op_OP_PUT)
	require.InEpsilon(t, 50*busyEvery, b.report(1, now).GetKeys()[0].GetWritesPerSecond(), 0.2)
}

func TestBusyIsSilentWithoutHotKeys(t *testing.T) {
	var b busy
	r := b.report(5, time.Unix(1000, 0))
	require.Empty(t, r.GetKeys())
	now := crowd(&b, time.Unix(1000, 0), 60, 100, 0, kringv1.Op_OP_GET)
	r = b.report(5, now)
	require.Empty(t, r.GetKeys())
	require.Empty(t, r.GetPartitions())
}

// TestBusyCountsKeysOfTransactions: a transaction names its keys in its parts.
func TestBusyCountsKeysOfTransactions(t *testing.T) {
	var b busy
	now := time.Unix(1000, 0)
	for range 10 {
		b.count(&kringv1.Request{Op: kringv1.Op_OP_TRANSACT, Partition: 3, Key: []byte("{a}1"), Parts: []*kringv1.Request_Part{
			{Op: kringv1.Op_OP_GET, Key: []byte("{a}1")}, {Op: kringv1.Op_OP_PUT, Key: []byte("{a}2")},
		}}, 0, now)
	}
	rates := map[string]bool{}
	for _, k := range b.report(5, now).GetKeys() {
		rates[string(k.GetKey())] = k.GetWritesPerSecond() > 0
	}
	require.Equal(t, map[string]bool{"{a}1": false, "{a}2": true}, rates)
}

// TestBusyNeverWaits: a request that finds the lock held continues.
func TestBusyNeverWaits(t *testing.T) {
	var b busy
	b.mu.Lock()
	b.count(&kringv1.Request{Key: []byte("a")}, 0, time.Unix(1000, 0))
	b.mu.Unlock()
	require.Zero(t, b.all)
}

func TestWaits(t *testing.T) {
	for _, micros := range []uint64{0, 1, 7, 8, 15, 16, 17, 999, 1000, 123_456, 60_000_000} {
		above := waitAbove(waitBar(micros))
		require.Greater(t, above, micros)
		require.LessOrEqual(t, float64(above), float64(micros)*1.126+1, micros)
	}
	require.Equal(t, waitBars-1, waitBar(1<<62))

	var w waits
	var window waitWindow
	now := time.Unix(1000, 0)
	p50, p99 := window.quantiles(&w, now)
	require.Zero(t, p50+p99)
	for i := range 100 {
		w.count(time.Duration(i+1)*time.Millisecond, 1)
	}
	p50, p99 = window.quantiles(&w, now.Add(time.Second))
	require.InEpsilon(t, 50_000, p50, 0.13)
	require.InEpsilon(t, 99_000, p99, 0.13)
	for i := range waitSamples {
		p50, p99 = window.quantiles(&w, now.Add(time.Duration(i+2)*time.Second))
	}
	require.Zero(t, p50+p99, "old requests no longer count")
}

// BenchmarkBusyCount measures one sampled request. On average, busyEvery requests share this cost.
func BenchmarkBusyCount(b *testing.B) {
	var all busy
	chance := rand.New(rand.NewPCG(1, 2))
	reqs := make([]*kringv1.Request, 1<<14)
	for i := range reqs {
		reqs[i] = &kringv1.Request{Op: kringv1.Op_OP_GET, Partition: chance.Uint32N(1024), Key: fmt.Appendf(nil, "user%012d", chance.IntN(1_000_000))}
	}
	now := time.Unix(1000, 0)
	for i := 0; b.Loop(); i++ {
		all.count(reqs[i%len(reqs)], 0, now)
	}
}
