package identity

import (
	"crypto/tls"
	"net"
	"runtime"

	"github.com/kringdb/kring/internal/admission"
	"github.com/kringdb/kring/internal/socket"
)

// handshakeLimiter lets the costly parts of TLS handshakes take turns with all other work. Go runs goroutines in order, so thousands
// of new connections would delay the requests of all others by seconds. Hosts share the turns.
type handshakeLimiter struct{ slots *admission.Budget }

// maxConcurrentHandshakes take about 20 ms together.
const maxConcurrentHandshakes = 32

// awaitSlot follows the client's hello. It ends the handshake of a client that has given up meanwhile.
func (h handshakeLimiter) awaitSlot(hello *tls.ClientHelloInfo) (*tls.Config, error) {
	host, _ := hostOf(hello.Conn.RemoteAddr().String())
	gone := func() bool { return socket.PeerClosed(socket.TCPConnOf(hello.Conn)) }
	caller := admission.Caller{Client: host, Backpressured: true} // a refusal would also hit the host's probes
	turn, err := h.slots.Acquire(hello.Context(), admission.Request{Caller: caller, Cost: 1, CallerGone: gone})
	if err != nil {
		return nil, err
	}
	runtime.Gosched()
	turn.ReleaseUnmeasured()
	if gone() {
		return nil, net.ErrClosed
	}
	return nil, nil //nolint:nilnil // crypto/tls then keeps its configuration
}

// countingListener lets a gateway tell a handshake that waits for its turn from one whose client is silent; see socket.IdleTime.
type countingListener struct{ net.Listener }

// Accept implements net.Listener.
func (l countingListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	return socket.CountReads(c), err
}
