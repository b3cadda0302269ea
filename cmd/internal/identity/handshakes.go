package identity

import (
	"crypto/tls"
	"net"
	"runtime"

	"github.com/kringdb/kring/internal/admission"
	"github.com/kringdb/kring/internal/socket"
)

// handshakes lets the costly parts of TLS handshakes take turns with all other work. Go runs goroutines in order, so thousands
// of new connections would delay the requests of all others by seconds. Hosts share the turns.
type handshakes struct{ turns *admission.Budget }

// runnableHandshakes take about 20 ms together.
const runnableHandshakes = 32

// begin follows the client's hello. It ends the handshake of a client that has given up meanwhile.
func (h handshakes) begin(hello *tls.ClientHelloInfo) (*tls.Config, error) {
	host, _ := hostOf(hello.Conn.RemoteAddr().String())
	gone := func() bool { return socket.Finished(socket.Of(hello.Conn)) }
	caller := admission.Caller{Client: host, Patient: true} // a refusal would also hit the host's probes
	turn, err := h.turns.Enter(hello.Context(), admission.Request{Caller: caller, Cost: 1, Gone: gone})
	if err != nil {
		return nil, err
	}
	runtime.Gosched()
	turn.Skip()
	if gone() {
		return nil, net.ErrClosed
	}
	return nil, nil //nolint:nilnil // crypto/tls then keeps its configuration
}

// counting lets a gateway tell a handshake that waits for its turn from one whose client is silent; see socket.Quiet.
type counting struct{ net.Listener }

// Accept implements net.Listener.
func (l counting) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	return socket.Count(c), err
}
