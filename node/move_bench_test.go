package node

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/node/internal/budget"
	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/node/store"
	"github.com/kringdb/kring/node/store/storetest"
)

// BenchmarkSyncsDuringTransfer measures how long syncs take on a store that does nothing else, that sends a snapshot as
// fast as possible, and that receives one. A writer appends an entry every 5 ms and waits for its sync.
//
//	go test ./node -run '^$' -bench SyncsDuringTransfer -benchtime 2000x
func BenchmarkSyncsDuringTransfer(b *testing.B) {
	const values = 64 << 10
	source := storetest.NewHandle(b, store.NewMemory(store.Options{}))
	for seq := uint64(1); seq <= values; seq++ {
		e := storetest.Put(seq, 1, fmt.Sprintf("key-%08d", seq), storetest.Noise(seq, 1024))
		source.Log(1, e)
		source.Commit(1, e)
	}
	s, err := source.Snapshot(1)
	require.NoError(b, err)
	items := storetest.Items(b, s, 1<<30)
	require.NoError(b, source.Close())
	install := func(ctx context.Context, b *testing.B, a *appender) (moved int) {
		for ctx.Err() == nil {
			in, err := a.store.Install(1)
			require.NoError(b, err)
			for chunk := range slices.Chunk(items, 256) {
				if ctx.Err() != nil {
					break
				}
				require.NoError(b, in.Add(chunk))
				moved += 256 << 10
			}
			require.NoError(b, in.Finish())
			require.NoError(b, in.Abort())
		}
		return moved
	}
	send := func(ctx context.Context, b *testing.B, a *appender) (moved int) {
		for ctx.Err() == nil {
			out, err := a.store.Snapshot(1)
			require.NoError(b, err)
			for n := 1; n > 0 && ctx.Err() == nil; {
				chunk, err := out.Next(nil, budget.ChunkBytes)
				require.NoError(b, err)
				n = len(chunk)
				moved += n << 10
			}
			require.NoError(b, out.Close())
		}
		return moved
	}
	for _, c := range []struct {
		name string
		run  func(context.Context, *testing.B, *appender) int
	}{
		{"alone", func(ctx context.Context, _ *testing.B, _ *appender) int { <-ctx.Done(); return 0 }},
		{"sending", send}, {"taking in", install},
	} {
		b.Run(c.name, func(b *testing.B) {
			a, err := newAppender(b.TempDir())
			require.NoError(b, err)
			defer a.store.Close()
			in, err := a.store.Install(1)
			require.NoError(b, err)
			require.NoError(b, in.Add(items))
			require.NoError(b, in.Finish())
			a.store.Append([]entry.Record{
				{Kind: entry.RecordOpen, Partition: 1, Generation: in.Generation()}, storetest.Flip(1, in, s),
			})
			measureSyncs(b, a, c.run)
		})
	}
}

func measureSyncs(b *testing.B, a *appender, other func(context.Context, *testing.B, *appender) int) {
	ctx, cancel := context.WithCancel(b.Context())
	done := make(chan int, 1)
	go func() { done <- other(ctx, b, a) }()
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	var took []time.Duration
	begun := time.Now()
	for i := range b.N {
		<-tick.C
		begun := time.Now()
		require.NoError(b, a.append(i))
		took = append(took, time.Since(begun))
	}
	all := time.Since(begun)
	cancel()
	moved := <-done
	slices.Sort(took)
	millis := func(at int) float64 { return float64(took[len(took)*at/1000].Microseconds()) / 1000 }
	b.ReportMetric(millis(500), "p50-ms")
	b.ReportMetric(millis(990), "p99-ms")
	b.ReportMetric(millis(999), "p999-ms")
	b.ReportMetric(float64(moved)/(1<<20)/all.Seconds(), "MiB/s")
	b.ReportMetric(0, "ns/op")
}
