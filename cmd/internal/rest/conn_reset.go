package rest

import (
	"context"
	"net"
	"net/http/httptrace"
	"sync/atomic"

	"github.com/kringdb/kring/internal/socket"
)

// withResetOnAbort makes a request's connection end with a reset, if it is closed before done. Otherwise, the kernel would keep
// sending the body after a timeout or the end of this process. The gateway would then apply it after newer writes.
func withResetOnAbort(ctx context.Context) (_ context.Context, done func()) {
	var used atomic.Pointer[net.TCPConn]
	linger := func(seconds int) {
		if tcp := used.Load(); tcp != nil {
			_ = tcp.SetLinger(seconds) // fails only if the connection has ended
		}
	}
	return httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(info httptrace.GotConnInfo) {
			used.Store(socket.TCPConnOf(info.Conn))
			linger(0)
		}}), func() {
			if ctx.Err() == nil { // otherwise, the transport may not have closed the connection yet
				linger(-1)
			}
		}
}
