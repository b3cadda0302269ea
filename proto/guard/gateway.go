package guard

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
)

// gatewayHeader marks the streams of a gateway in a cluster without identities. Older releases ignore it.
const gatewayHeader = "kring-gateway"

// AsGateway returns the option that marks the streams of a connection as those of a gateway.
func AsGateway() grpc.DialOption {
	return grpc.WithChainStreamInterceptor(func(
		ctx context.Context, desc *grpc.StreamDesc, cc *grpc.ClientConn, method string, open grpc.Streamer, opts ...grpc.CallOption,
	) (grpc.ClientStream, error) {
		return open(metadata.AppendToOutgoingContext(ctx, gatewayHeader, "true"), desc, cc, method, opts...)
	})
}

// FromGateway reports whether a gateway has opened the stream with this context. On an encrypted connection, only the
// certificate counts. A node may contain a gateway.
func FromGateway(ctx context.Context) bool {
	c := CallerOf(ctx)
	return c.Roles&(Gateway|Node) != 0 || c.Plain && len(metadata.ValueFromIncomingContext(ctx, gatewayHeader)) > 0
}
