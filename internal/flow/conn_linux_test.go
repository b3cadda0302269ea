package flow

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/kringdb/kring/proto/codec"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// userTimeout returns the TCP_USER_TIMEOUT of a connection that gRPC has opened with dial, in milliseconds.
func userTimeout(t *testing.T, dial func(context.Context, string) (net.Conn, error)) (millis int) {
	listener, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	require.NoError(t, err)
	server, served := grpc.NewServer(), make(chan error, 1)
	go func() { served <- server.Serve(listener) }()
	defer func() { server.Stop(); require.NoError(t, <-served) }()

	var newest atomic.Pointer[net.Conn]
	client, err := grpc.NewClient("passthrough:///"+listener.Addr().String(), append(codec.DialOptions(),
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
			conn, err := dial(ctx, address)
			newest.Store(&conn)
			return conn, err
		}))...)
	require.NoError(t, err)
	defer func() { require.NoError(t, client.Close()) }()
	_, err = kringv1.NewRelayServiceClient(client).Echo(t.Context(), &kringv1.EchoRequest{})
	require.Equal(t, codes.Unimplemented, status.Code(err), err)

	conn := *newest.Load()
	if counting, ok := conn.(countingConn); ok {
		conn = counting.Conn
	}
	raw, err := conn.(*net.TCPConn).SyscallConn()
	require.NoError(t, err)
	require.NoError(t, raw.Control(func(fd uintptr) { millis, err = unix.GetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT) }))
	require.NoError(t, err)
	return millis
}

func TestCountingKeepsTheUserTimeout(t *testing.T) {
	bare := userTimeout(t, func(ctx context.Context, address string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", address)
	})
	require.Positive(t, bare)
	var meter Meter
	require.Equal(t, bare, userTimeout(t, meter.WrapDialer(TCP())))
	require.Positive(t, meter.Received.Load())
}

func TestRetransmissionTimeoutExceedsThePeersAckDelay(t *testing.T) {
	listener, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer listener.Close()
	dialed, err := TCP()(t.Context(), listener.Addr().String())
	require.NoError(t, err)
	defer dialed.Close()
	counting, err := new(Meter).WrapListener(listener).Accept()
	require.NoError(t, err)
	defer counting.Close()
	accepted := counting.(countingConn).Conn
	millis := func(conn net.Conn, option int) (value int) {
		raw, err := conn.(*net.TCPConn).SyscallConn()
		require.NoError(t, err)
		require.NoError(t, raw.Control(func(fd uintptr) { value, err = unix.GetsockoptInt(int(fd), unix.IPPROTO_TCP, option) }))
		require.Equal(t, err == nil, QuickAcks(), "%v", err)
		return value / 1000
	}
	before := millis(dialed, unix.TCP_RTO_MIN_US)
	require.NoError(t, ExpectQuickAcks(dialed), "also on a kernel without the options")
	if QuickAcks() {
		require.InDelta(t, 50, before, 4)
		require.Equal(t, before, millis(accepted, unix.TCP_RTO_MIN_US))
		require.InDelta(t, 20, millis(dialed, unix.TCP_RTO_MIN_US), 4)
		require.LessOrEqual(t, millis(accepted, unix.TCP_DELACK_MAX_US), millis(dialed, unix.TCP_RTO_MIN_US))
	}
	require.NoError(t, dialed.Close())
	require.NoError(t, ExpectQuickAcks(dialed))
}

// A short timeout would also shrink the congestion window in each pause, which costs a distant peer too much.
func TestDistantConnectionKeepsItsRetransmissionTimeout(t *testing.T) {
	if !QuickAcks() {
		t.Skip("the kernel lacks the socket options")
	}
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	require.NoError(t, err)
	defer func() { require.NoError(t, unix.Close(fd)) }()
	timer := func(option int) time.Duration {
		micros, err := unix.GetsockoptInt(fd, unix.IPPROTO_TCP, option)
		require.NoError(t, err)
		return time.Duration(micros) * time.Microsecond
	}
	before := timer(unix.TCP_RTO_MIN_US)
	require.NoError(t, setTimers(fd, minQuickRTO, 20*time.Millisecond))
	require.Equal(t, before, timer(unix.TCP_RTO_MIN_US))
	require.LessOrEqual(t, timer(unix.TCP_DELACK_MAX_US), minQuickRTO)
	require.NoError(t, setTimers(fd, minQuickRTO, 2*time.Millisecond))
	require.LessOrEqual(t, timer(unix.TCP_RTO_MIN_US), minQuickRTO)
}
