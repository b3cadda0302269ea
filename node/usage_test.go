package node

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/kringdb/kring/internal/testkit/bubble"
	"github.com/kringdb/kring/internal/usage"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/client"
)

// TestUsageAsksOtherReplicas lets nodes hang, or fail.
func TestUsageAsksOtherReplicas(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		var faults sync.Map // keyed by node: "fails" or "hangs"
		c := unstartedVirtual(t)
		c.configure = withUsageFaults(&faults)
		c.startAll(3, ring.Settings{Partitions: 12, Replicas: 2, MinInSync: 2})
		cl, bytes := c.client(), 0
		for i := range 100 {
			key, value := fmt.Appendf(nil, "k/%d/%d", i%2, i), make([]byte, 100*i) // the larger ones are in value files
			_, err := cl.Put(t.Context(), key, value)
			require.NoError(t, err)
			bytes += len(key) + len(value)
		}
		measure := func(n1, n2, n3 string) (*kringv1.GetUsageResponse, []client.UsageGap, error) {
			for i, fault := range []string{n1, n2, n3} {
				faults.Store(c.members[i].id, fault)
			}
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
			defer cancel()
			tally := usage.NewTally([]byte("k/"))
			gaps, err := cl.Usage(ctx, []byte("k/"), nil, tally.Merge)
			require.NoError(t, ctx.Err(), "time is left for the answer")
			return tally.Result(), gaps, err
		}
		for _, f := range [][3]string{{}, {"hangs"}, {"fails"}} {
			r, gaps, err := measure(f[0], f[1], f[2])
			require.NoError(t, err, f)
			require.Empty(t, gaps, f)
			require.Equal(t, []any{uint64(100), uint64(bytes), false, 2}, []any{r.Keys, r.Bytes, r.Estimate, len(r.Parts)}, f)
			require.Equal(t, "k/1/99", string(r.Largest[0].Name))
		}
		r, gaps, err := measure("fails", "hangs", "")
		require.NoError(t, err)
		require.Less(t, r.Keys, uint64(100))
		require.Len(t, gaps, 2)
		require.ErrorContains(t, gaps[0].Err, "the disk is damaged")
		require.ErrorContains(t, gaps[1].Err, "n2 did not answer in time")
		_, _, err = measure("fails", "fails", "fails")
		require.Equal(t, kverr.Corrupt, kverr.CodeOf(err))
	})
}

func withUsageFaults(faults *sync.Map) func(*Config) {
	return func(cfg *Config) {
		id := cfg.ID
		cfg.ServerOptions = append(cfg.ServerOptions, grpc.ChainUnaryInterceptor(
			func(ctx context.Context, req any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
				switch fault, _ := faults.Load(id); {
				case info.FullMethod != kringv1.UsageService_GetUsage_FullMethodName:
				case fault == "fails":
					return nil, kverr.ToGRPC(kverr.New(kverr.Corrupt, "the disk is damaged"))
				case fault == "hangs":
					<-ctx.Done()
					return nil, ctx.Err()
				}
				return handler(ctx, req)
			}))
	}
}
