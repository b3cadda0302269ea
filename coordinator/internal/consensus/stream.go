package consensus

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/kringdb/kring/internal/flow/trickle"
	"github.com/kringdb/kring/internal/system"
)

const (
	greetingMagic   = "kring-raft/1 "
	greetingTimeout = 5 * time.Second
)

// streamLayer is raft's network. It uses a listener that is already bound, and each connection begins with a greeting. At
// the end it closes all connections, which raft's own transport does not do.
//
// The greeting names the cluster. Raft has no such check: a coordinator that is started with an address of another
// cluster would take part in the elections there.
type streamLayer struct {
	net.Listener
	advertise net.Addr
	greeting  []byte
	security  RaftSecurity    // nil: none
	ctx       context.Context // ends with Close
	cancel    context.CancelFunc

	mu       sync.Mutex
	conns    map[*streamConn]struct{}
	isolated bool // see setIsolated
}

// RaftSecurity encrypts the connections between coordinators.
type RaftSecurity interface {
	// Dialed secures a connection that this coordinator has opened. It closes the connection if that fails.
	Dialed(conn net.Conn) (net.Conn, error)
	// Accepted secures a connection that another coordinator has opened. It does not block: the first Read does.
	Accepted(conn net.Conn) net.Conn
}

var _ raft.StreamLayer = (*streamLayer)(nil)

// newStreamLayer returns the network on l. The cluster name may have up to 255 bytes.
func newStreamLayer(l net.Listener, advertise, cluster string) *streamLayer {
	greeting := append([]byte(greetingMagic), byte(len(cluster)))
	life, end := context.WithCancel(context.Background())
	return &streamLayer{
		ctx: life, cancel: end,
		Listener: l, advertise: advertisedAddr(advertise), greeting: append(greeting, cluster...), conns: map[*streamConn]struct{}{},
	}
}

// advertisedAddr is a net.Addr for an address that may not belong to this machine.
type advertisedAddr string

func (advertisedAddr) Network() string  { return "tcp" }
func (a advertisedAddr) String() string { return string(a) }

func (s *streamLayer) Addr() net.Addr { return s.advertise }

func (s *streamLayer) Dial(address raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	s.mu.Lock()
	isolated := s.isolated
	s.mu.Unlock()
	if isolated {
		return nil, errIsolated
	}
	conn, err := s.dialAndGreet(s.ctx, string(address), timeout)
	if err != nil {
		return nil, err
	}
	return s.trackConn(conn, nil)
}

// canConnect reports whether a connection to the address can be opened. It sends no raft message.
func (s *streamLayer) canConnect(ctx context.Context, address string) bool {
	conn, err := s.dialAndGreet(ctx, address, greetingTimeout)
	// With a greeting and an orderly end, the other side logs no error.
	return err == nil && conn.Close() == nil
}

// dialAndGreet opens and secures a connection, and sends the greeting. The end of ctx interrupts each of these steps.
func (s *streamLayer) dialAndGreet(ctx context.Context, address string, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	raw, err := system.Dial(ctx, address)
	if err != nil {
		return nil, err
	}
	defer context.AfterFunc(ctx, func() { _ = raw.Close() })() // the interrupted step returns the error
	conn := raw
	if s.security != nil {
		if conn, err = s.security.Dialed(raw); err != nil {
			return nil, err
		}
	}
	if _, err := conn.Write(s.greeting); err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	return conn, nil
}

// Accept does not wait for the greeting. The first Read of the connection does, so that a silent caller does not block
// others.
func (s *streamLayer) Accept() (net.Conn, error) {
	for {
		conn, err := s.Listener.Accept()
		if err != nil {
			return nil, err
		}
		if s.security != nil {
			conn = s.security.Accepted(conn)
		}
		tracked, err := s.trackConn(conn, s.greeting)
		if !errors.Is(err, errIsolated) {
			return tracked, err
		}
	}
}

var errIsolated = errors.New("this coordinator's disk does not answer: it exchanges no raft messages")

// setIsolated closes all connections and refuses new ones until it is called with false. Meanwhile the other coordinators
// continue without this one.
func (s *streamLayer) setIsolated(is bool) {
	s.mu.Lock()
	s.isolated = is
	var open []*streamConn
	if is {
		open = slices.Collect(maps.Keys(s.conns))
	}
	s.mu.Unlock()
	for _, c := range open {
		// The user of the connection notices that it is closed. Nothing else can be done about an error.
		_ = c.Close()
	}
}

func (s *streamLayer) trackConn(conn net.Conn, expect []byte) (net.Conn, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ctx.Err() != nil {
		return nil, errors.Join(net.ErrClosed, conn.Close())
	}
	if s.isolated {
		return nil, errors.Join(errIsolated, conn.Close())
	}
	c := &streamConn{Conn: conn, stream: s, expectedGreeting: expect}
	s.conns[c] = struct{}{}
	return c, nil
}

// Close closes the listener and every connection. It also ends each dial, because raft waits for those when it stops.
func (s *streamLayer) Close() error {
	s.mu.Lock()
	s.cancel()
	open := s.conns
	s.conns = map[*streamConn]struct{}{}
	s.mu.Unlock()
	err := s.Listener.Close()
	for c := range open {
		if cerr := c.Conn.Close(); cerr != nil && !errors.Is(cerr, net.ErrClosed) {
			err = errors.Join(err, cerr)
		}
	}
	return err
}

type streamConn struct {
	net.Conn
	stream           *streamLayer
	expectedGreeting []byte // expected greeting; nil: none, or already checked. Only the reader uses it.

	deadline time.Time // ends raft's call; zero: none. Only the writer uses it
}

// SetDeadline begins a call of raft, which allows a fixed time for any number of entries.
func (c *streamConn) SetDeadline(t time.Time) error {
	c.deadline = t
	return c.Conn.SetDeadline(t)
}

// Write gives the bytes of a call the time to cross a thin link. Raft finds a dead peer by its heartbeats, which are
// small and have their own connection.
func (c *streamConn) Write(b []byte) (int, error) {
	if !c.deadline.IsZero() {
		left := time.Until(c.deadline)
		if err := c.SetDeadline(time.Now().Add(max(left, min(left+trickle.MaxTransferTime(len(b)), trickle.MaxWait)))); err != nil {
			return 0, err
		}
	}
	return c.Conn.Write(b)
}

func (c *streamConn) Read(b []byte) (int, error) {
	if c.expectedGreeting != nil {
		if err := c.checkGreeting(); err != nil {
			return 0, err
		}
		c.expectedGreeting = nil
	}
	n, err := c.Conn.Read(b)
	if errors.Is(err, net.ErrClosed) {
		err = io.EOF // this coordinator closed the connection: raft need not log it
	}
	return n, err
}

func (c *streamConn) checkGreeting() error {
	got := make([]byte, len(c.expectedGreeting))
	if err := c.SetReadDeadline(time.Now().Add(greetingTimeout)); err != nil {
		return err
	}
	if _, err := io.ReadFull(c.Conn, got); err != nil {
		return fmt.Errorf("greeting of %s: %w", c.RemoteAddr(), err)
	}
	if !bytes.Equal(got, c.expectedGreeting) {
		return fmt.Errorf("%s is no coordinator of this cluster: its greeting is %q, not %q", c.RemoteAddr(), got, c.expectedGreeting)
	}
	return c.SetReadDeadline(time.Time{})
}

func (c *streamConn) Close() error {
	c.stream.mu.Lock()
	delete(c.stream.conns, c)
	c.stream.mu.Unlock()
	return c.Conn.Close()
}
