package guard

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
)

// These headers say who counts the requests of a connection.
const (
	gatewayHeader   = "kring-gateway" // marks a gateway in a cluster without identities
	reportingHeader = "kring-reports" // without it, nodes of 0.13.0 count the requests of a Go client too
)

// header adds a header to every call and every stream of a connection.
type header map[string]string

func (h header) GetRequestMetadata(context.Context, ...string) (map[string]string, error) {
	return h, nil
}

func (header) RequireTransportSecurity() bool { return false }

type gatewayOption struct{ grpc.DialOption }

// AsGateway returns the option that marks the calls and streams of a connection as those of a gateway.
func AsGateway() grpc.DialOption {
	return gatewayOption{grpc.WithPerRPCCredentials(header{gatewayHeader: "true"})}
}

// IsAsGateway reports whether AsGateway has returned this option.
func IsAsGateway(option grpc.DialOption) bool {
	_, is := option.(gatewayOption)
	return is
}

// FromGateway reports whether a gateway has made the call with this context. On an encrypted connection, only the
// certificate counts. A node may contain a gateway.
func FromGateway(ctx context.Context) bool {
	c := CallerOf(ctx)
	return c.Roles&(Gateway|Node) != 0 || c.Plain && len(metadata.ValueFromIncomingContext(ctx, gatewayHeader)) > 0
}

// AsReportingClient returns the option that marks a connection as that of a Go client which reports its own calls.
func AsReportingClient() grpc.DialOption {
	return grpc.WithPerRPCCredentials(header{reportingHeader: "1"})
}
