package codec

import (
	"context"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/experimental"
	"google.golang.org/grpc/keepalive"

	"github.com/kringdb/kring/internal/system"
)

// Settings that both ends of a connection must agree on.
const (
	// MaxMessageBytes bounds a message in both directions: the largest value (16 MiB), with room for its key,
	// attributes and frame.
	MaxMessageBytes = 20 << 20

	// The windows hold the frames of one round trip: about 1.2 MiB at 1 ms and 10 Gbit/s. A fixed size turns off gRPC's
	// estimator, which probes with pings.
	streamWindowBytes     = 2 << 20
	connectionWindowBytes = 8 << 20

	// The socket buffers hold a frame of the usual size, so that one system call is enough for it.
	socketBufferBytes = 64 << 10
)

// Keepalive closes a silent connection after keepaliveInterval + KeepaliveTimeout. Heartbeats and deadlines notice
// failures long before that. Keepalive ends connections that would otherwise hang forever. gRPC clients ping at most
// every 10 s.
const (
	keepaliveInterval    = 10 * time.Second
	minKeepaliveInterval = 5 * time.Second // a server treats more than one ping in this time as abuse
)

// KeepaliveTimeout is how long a ping may stay unanswered. On Linux, it also limits how long sent data may stay unacknowledged.
const KeepaliveTimeout = 3 * time.Second

// The first attempts to reconnect follow quickly, since a restarted node is back within a second. Later ones are at
// most reconnectMax apart.
const (
	reconnectBase  = 50 * time.Millisecond
	reconnectMax   = time.Second
	connectTimeout = 3 * time.Second // TCP, TLS and HTTP/2 take four round trips
)

// ServerOptions returns the options for every gRPC server of Kring. Options given after them take precedence.
func ServerOptions() []grpc.ServerOption {
	return []grpc.ServerOption{
		grpc.ConnectionTimeout(connectTimeout + time.Second), // a server cannot stop during a handshake, and gRPC would allow two minutes
		grpc.ForceServerCodecV2(Codec()),
		experimental.BufferPool(buffers),
		grpc.MaxRecvMsgSize(MaxMessageBytes),
		grpc.MaxSendMsgSize(MaxMessageBytes),
		grpc.StaticStreamWindowSize(streamWindowBytes),
		grpc.StaticConnWindowSize(connectionWindowBytes),
		grpc.WriteBufferSize(socketBufferBytes),
		grpc.ReadBufferSize(socketBufferBytes),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: minKeepaliveInterval, PermitWithoutStream: true}),
		grpc.KeepaliveParams(keepalive.ServerParameters{Time: keepaliveInterval, Timeout: KeepaliveTimeout}),
	}
}

// DialOptions returns the options for every gRPC connection of Kring. The caller adds the transport credentials.
// Options given after them take precedence. Connections ignore the proxy settings of the environment.
func DialOptions() []grpc.DialOption {
	options := []grpc.DialOption{
		grpc.WithDefaultCallOptions(
			grpc.ForceCodecV2(Codec()),
			grpc.MaxCallRecvMsgSize(MaxMessageBytes),
			grpc.MaxCallSendMsgSize(MaxMessageBytes),
		),
		experimental.WithBufferPool(buffers),
		grpc.WithStaticStreamWindowSize(streamWindowBytes),
		grpc.WithStaticConnWindowSize(connectionWindowBytes),
		grpc.WithWriteBufferSize(socketBufferBytes),
		grpc.WithReadBufferSize(socketBufferBytes),
		grpc.WithChainStreamInterceptor(withoutReplay),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{
			Time: keepaliveInterval, Timeout: KeepaliveTimeout, PermitWithoutStream: true,
		}),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           backoff.Config{BaseDelay: reconnectBase, Multiplier: 1.6, Jitter: 0.2, MaxDelay: reconnectMax},
			MinConnectTimeout: connectTimeout,
		}),
		grpc.WithNoProxy(),
		grpc.WithDisableServiceConfig(),
	}
	if m := system.Simulated(); m != nil {
		options = append(options, grpc.WithContextDialer(m.Dial))
	}
	return options
}

// withoutReplay ensures that a stream has ended once a Send has failed. If its connection breaks before the first byte, gRPC would fail
// the Send, and yet replay the stream on the next connection. Its receiver would then continue without a sender.
func withoutReplay(
	ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, open grpc.Streamer, options ...grpc.CallOption,
) (grpc.ClientStream, error) {
	stream, err := open(ctx, desc, conn, method, options...)
	if err == nil && desc.ClientStreams {
		stream.Context() // this call disables the retries of a stream
	}
	return stream, err
}
