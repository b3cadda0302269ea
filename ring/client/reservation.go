package client

import "math/rand/v2"

// Reservation connects a read with the write that depends on it; see Reserve. The zero value is no reservation.
type Reservation uint64

// NewReservation returns a Reservation that no other caller uses. It sends no request.
func NewReservation() Reservation { return Reservation(rand.Uint64() | 1) }

// Reserve lets a read and the write that follows it succeed on keys that other callers change all the time.
//
// With this option, an Atomic of OpGet reserves its keys for at most 50 ms. Meanwhile, other writes of these keys wait,
// and so do other reads with Reserve. Plain reads do not wait. Give the same option to the next Atomic, Put or Delete.
// That call waits for no reservation, and ends its own. If you write nothing, an Atomic of OpCheck ends it.
//
// A reservation is no lock: it can end early, and nodes ignore it below cluster level 6 or without the right to write. So the write still needs its
// conditions. Reserve only after a conflict, as Update does.
func Reserve(r Reservation) Option { return func(o *options) { o.reservation = r } }
