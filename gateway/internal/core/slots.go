package core

import (
	"net"
	"sync"
)

// Slots bounds the open connections of all doors together.
type Slots struct {
	taken chan struct{} // contains one element for each open connection
}

// NewSlots returns slots for that many connections.
func NewSlots(most int) *Slots { return &Slots{taken: make(chan struct{}, most)} }

// Listener returns a listener whose Accept takes a slot for each connection. When the connection ends, the door must call
// Release once.
func (s *Slots) Listener(inner net.Listener) net.Listener {
	return &slotListener{Listener: inner, slots: s, closed: make(chan struct{})}
}

// Release frees the slot of one connection.
func (s *Slots) Release() { <-s.taken }

type slotListener struct {
	net.Listener
	slots  *Slots
	closed chan struct{}
	once   sync.Once
}

// Accept waits for a connection, and then for a slot. In the other order, a listener without clients would keep a slot
// from the other listeners.
func (l *slotListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	select {
	case l.slots.taken <- struct{}{}:
		return conn, nil
	case <-l.closed:
		_ = conn.Close() // nothing was read from it
		return nil, net.ErrClosed
	}
}

// Close also stops an Accept that waits for a slot.
func (l *slotListener) Close() error {
	l.once.Do(func() { close(l.closed) })
	return l.Listener.Close()
}

// Renewable is implemented by connections that can become outdated, because their certificate has been replaced. The
// gateway ends such a connection after its next answer.
type Renewable interface {
	net.Conn
	// Outdated reports whether the client should open another connection.
	Outdated() bool
	// SetIdle says whether the connection waits for its next request. It may then end at any time.
	SetIdle(idle bool)
}
