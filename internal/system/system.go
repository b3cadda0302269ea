// Package system is the seam between Kring and the machine that it runs on. The simulation of whole clusters (cmd/e2e/sim)
// runs many members in one process, and gives each a Machine of its own. Every other program uses the operating system.
package system

import (
	"context"
	"net"
	"time"
)

// Machine is a simulated machine. Package gossip and package consensus need more methods of it, which they declare.
type Machine interface {
	Listen(address string) (net.Listener, error)
	Dial(ctx context.Context, address string) (net.Conn, error)
	// ClockAhead returns how far the machine's wall clock is ahead of the true time.
	ClockAhead() time.Duration
}

var machineOfCaller func() Machine

// Simulate makes Simulated call find. It must be called before any member starts.
func Simulate(find func() Machine) { machineOfCaller = find }

// Simulated returns the machine of the calling goroutine, or nil outside a simulation.
func Simulated() Machine {
	if machineOfCaller == nil {
		return nil
	}
	return machineOfCaller()
}

// Listen listens for TCP connections.
func Listen(address string) (net.Listener, error) {
	if m := Simulated(); m != nil {
		return m.Listen(address)
	}
	return net.Listen("tcp", address)
}

// Dial opens a TCP connection.
func Dial(ctx context.Context, address string) (net.Conn, error) {
	return Dialer(new(net.Dialer))(ctx, "tcp", address)
}

// DialTimeout is Dial with a time limit.
func DialTimeout(address string, timeout time.Duration) (net.Conn, error) {
	return Dialer(&net.Dialer{Timeout: timeout})(context.Background(), "tcp", address)
}

// Dialer returns d.DialContext. In a simulation, the function dials from the machine of Dialer's caller.
func Dialer(d *net.Dialer) func(ctx context.Context, network, address string) (net.Conn, error) {
	m := Simulated()
	if m == nil {
		return d.DialContext
	}
	return func(ctx context.Context, _, address string) (net.Conn, error) {
		if d.Timeout > 0 {
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeout(ctx, d.Timeout)
			defer cancel()
		}
		return m.Dial(ctx, address)
	}
}
