package operate

import (
	"bytes"
	"context"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/kringdb/kring/cmd/internal/coordinators"
	"github.com/kringdb/kring/proto/kverr"
)

// TestRevokingOwnToken: a caller that has revoked its own rights cannot list the members that are behind.
func TestRevokingOwnToken(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	refuse := func(context.Context, string, any, any, *grpc.ClientConn, grpc.UnaryInvoker, ...grpc.CallOption) error {
		cancel() // in place of the time limit
		return kverr.New(kverr.Unauthenticated, "a token is needed")
	}
	c, err := coordinators.Open([]string{"127.0.0.1:0"}, grpc.WithUnaryInterceptor(refuse))
	require.NoError(t, err)
	defer func() { require.NoError(t, c.Close()) }()
	var out bytes.Buffer
	require.NoError(t, awaitTokenPropagation(ctx, &out, c))
	require.Contains(t, out.String(), "cannot check whether all members know of it")
	require.Contains(t, out.String(), "a token is needed")
}
