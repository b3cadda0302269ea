package client

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kringdb/kring/internal/testkit/virtual"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// The leader takes a report for the calls of the last moment. So those of a long outage would appear as a spike.
func TestReportsOfCallsArriveSoonOrNever(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		var refusalsLeft atomic.Int64
		var reported atomic.Uint64
		receive := grpc.WithChainUnaryInterceptor(func(
			ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker,
			opts ...grpc.CallOption,
		) error {
			report, ok := req.(*kringv1.ReportCallsRequest)
			if !ok {
				return invoke(ctx, method, req, reply, cc, opts...)
			}
			if refusalsLeft.Add(-1) >= 0 {
				return status.Error(codes.Unavailable, "no connection")
			}
			for _, count := range report.GetCalls().GetCounts() {
				reported.Add(count)
			}
			return nil
		})
		c, _, _ := cluster(t, Config{DialOptions: []grpc.DialOption{receive}}, echo)
		callEachSecond := func(seconds int) {
			for range seconds {
				_, err := c.Get(t.Context(), []byte("k"))
				require.NoError(t, err)
				<-time.After(time.Second)
			}
		}

		refusalsLeft.Store(1000)
		callEachSecond(30)
		refusalsLeft.Store(0)
		callEachSecond(1)
		require.LessOrEqual(t, reported.Swap(0), uint64(2), "calls of the outage")

		refusalsLeft.Store(2)
		callEachSecond(1)
		require.EqualValues(t, 1, reported.Load(), "a refused report is repeated without a further call")
	})
}
