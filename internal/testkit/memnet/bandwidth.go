package memnet

import (
	"net/netip"
	"time"
)

// burstBytes is how much a connection sends in its turn on a limited link. Smaller packets would cost more timers.
const burstBytes = 16 << 10

// wire is one direction of an address's link. Its connections take turns, as with TCP, and it loses nothing.
type wire struct {
	rate   int64     // bytes a second
	idleAt time.Time // when all bursts so far have crossed
}

// Limit gives an address a link that carries so many bytes a second in each direction, until heal is called.
func (n *Network) Limit(ip netip.Addr, rate int64) (heal func()) {
	out, in := link{from: ip}, link{to: ip}
	n.updateAndWake(func() { n.wires[out], n.wires[in] = &wire{rate: rate}, &wire{rate: rate} })
	return func() { n.updateAndWake(func() { delete(n.wires, out); delete(n.wires, in) }) }
}

// transmit sends the bytes that wait for their way to c, as far as the links allow.
func (c *conn) transmit(now time.Time) {
	n, from, to := c.host.network, c.peer.host.ip, c.host.ip
	if c.transmitting || c.unsent == 0 || c.closed {
		return
	}
	bytes, takes := c.unsent, time.Duration(0)
	for _, w := range [...]*wire{n.wires[link{from: from}], n.wires[link{to: to}]} {
		if w != nil && from != to {
			bytes = min(bytes, burstBytes)
			own := max(w.idleAt.Sub(now), 0) + time.Duration(bytes)*time.Second/time.Duration(w.rate)
			w.idleAt, takes = now.Add(own), max(takes, own)
		}
	}
	c.unsent -= bytes
	c.scheduleArrival(bytes, now, takes+n.delay(from, to))
	c.transmitting = takes > 0
	if c.transmitting {
		time.AfterFunc(takes, func() {
			n.mu.Lock()
			defer n.mu.Unlock()
			c.transmitting = false
			c.transmit(time.Now())
		})
	}
}
