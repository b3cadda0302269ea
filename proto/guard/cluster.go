package guard

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/kringdb/kring/proto/kverr"
)

// clusterHeader names the cluster that a call is meant for.
const clusterHeader = "kring-cluster"

// ForCluster marks the calls with the returned context as meant for one cluster. An empty ID means any cluster. A context
// that is marked already stays as it is.
func ForCluster(ctx context.Context, id string) context.Context {
	if sent, _ := metadata.FromOutgoingContext(ctx); id == "" || len(sent.Get(clusterHeader)) > 0 {
		return ctx
	}
	return metadata.AppendToOutgoingContext(ctx, clusterHeader, id)
}

// NameCluster returns options for connections whose calls are meant for one cluster. Each call asks own for its ID. A
// stream names it once, when it opens.
func NameCluster(own func() string) []grpc.DialOption {
	return []grpc.DialOption{
		grpc.WithChainUnaryInterceptor(func(
			ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption,
		) error {
			return invoke(ForCluster(ctx, own()), method, req, reply, cc, opts...)
		}),
		grpc.WithChainStreamInterceptor(func(
			ctx context.Context, desc *grpc.StreamDesc, cc *grpc.ClientConn, method string, open grpc.Streamer, opts ...grpc.CallOption,
		) (grpc.ClientStream, error) {
			return open(ForCluster(ctx, own()), desc, cc, method, opts...)
		}),
	}
}

// NamesCluster reports whether a call is meant for one cluster.
func NamesCluster(ctx context.Context) bool {
	return len(metadata.ValueFromIncomingContext(ctx, clusterHeader)) > 0
}

// CheckCluster returns WrongCluster if a call is meant for another cluster than own. An empty ID matches every cluster.
func CheckCluster(ctx context.Context, own string) error {
	for _, id := range metadata.ValueFromIncomingContext(ctx, clusterHeader) {
		if own != "" && id != own {
			return kverr.Newf(kverr.WrongCluster, "the call is for cluster %s, this is cluster %s", id, own)
		}
	}
	return nil
}
