package flow

import (
	"errors"
	"net"
	"os"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/kringdb/kring/internal/system"
	"github.com/kringdb/kring/proto/codec"
)

// By default, Linux waits at least 200 ms before it retransmits a segment. A shorter timeout must still exceed the time
// for which the peer delays its acknowledgements, or it retransmits segments that have arrived. The kernel rounds these
// times up to its ticks of at most 10 ms, and refuses less than two ticks.
const (
	minRTO      = 50 * time.Millisecond // a peer with Linux's defaults delays acknowledgements for 40 ms
	minQuickRTO = 20 * time.Millisecond // applies to a peer with QuickAcks
	maxAckDelay = 12 * time.Millisecond
)

// maxNearRoundTrip is the longest round trip that gets a shorter timeout. By default, Linux also halves the congestion
// window for each timeout that a connection is idle, so a large value after a brief pause takes several round trips.
const maxNearRoundTrip = 10 * time.Millisecond

// hasTimerOptions tries the options of Linux 6.15 on a socket of its own, so that no error of a connection is ignored.
var hasTimerOptions = sync.OnceValue(func() bool {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	return err == nil && errors.Join(setTimers(fd, minQuickRTO, 0), unix.Close(fd)) == nil
})

// QuickAcks reports whether the connections of this package delay their acknowledgements only briefly.
func QuickAcks() bool { return system.Simulated() == nil && hasTimerOptions() }

// ExpectQuickAcks shortens the retransmission timeout of a connection whose peer is near and has QuickAcks. It does
// nothing if the connection is closed, because its reader has the better error.
func ExpectQuickAcks(conn net.Conn) error {
	if err := lowerTimers(conn, minQuickRTO); !errors.Is(err, net.ErrClosed) {
		return err
	}
	return nil
}

// shortenTimers suits any peer. The connection must be established, so that it has measured its round trip.
func shortenTimers(conn net.Conn) error { return lowerTimers(conn, minRTO) }

func lowerTimers(conn net.Conn, rto time.Duration) error {
	tcp, ok := conn.(*net.TCPConn)
	if !ok || !QuickAcks() {
		return nil
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return err
	}
	closed := raw.Control(func(fd uintptr) {
		var info *unix.TCPInfo
		if info, err = unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO); err == nil {
			// Without a measurement, Rtt is 0 and Min_rtt has its largest value.
			err = setTimers(int(fd), rto, time.Duration(min(info.Min_rtt, info.Rtt))*time.Microsecond)
		}
	})
	return errors.Join(closed, err)
}

// setUserTimeout makes the kernel close a connection whose data stays unacknowledged. gRPC does that only for a bare
// *net.TCPConn. Without it, a connection to a lost host would stay open until a keepalive ping fails, 10 s later.
func setUserTimeout(_, _ string, raw syscall.RawConn) (err error) {
	closed := raw.Control(func(fd uintptr) {
		millis := int(codec.KeepaliveTimeout.Milliseconds())
		err = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, millis)
	})
	return errors.Join(closed, os.NewSyscallError("setsockopt TCP_USER_TIMEOUT", err))
}

// setTimers shortens the delay of acknowledgements at any distance, because the peer may measure a shorter round trip.
func setTimers(fd int, rto, roundTrip time.Duration) error {
	err := os.NewSyscallError("TCP_DELACK_MAX_US", lowerTimer(fd, unix.TCP_DELACK_MAX_US, maxAckDelay))
	if err != nil || roundTrip > maxNearRoundTrip {
		return err
	}
	return os.NewSyscallError("TCP_RTO_MIN_US", lowerTimer(fd, unix.TCP_RTO_MIN_US, rto))
}

// lowerTimer keeps a lower value, which the operator has set for the whole host.
func lowerTimer(fd, option int, to time.Duration) error {
	micros, err := unix.GetsockoptInt(fd, unix.IPPROTO_TCP, option)
	if err != nil || int64(micros) <= to.Microseconds() {
		return err
	}
	return unix.SetsockoptInt(fd, unix.IPPROTO_TCP, option, int(to.Microseconds()))
}
