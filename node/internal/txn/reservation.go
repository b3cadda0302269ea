package txn

import (
	"slices"
	"time"
)

// reservation delays the writes of some keys, so that a client can write them on the condition that they have not changed
// since its read. It is not logged, and decides nothing.
type reservation struct {
	id        uint64
	keys      []string
	expiresAt Time
}

// Reserve reserves keys for ReserveFor. It leaves out keys that are reserved already, so a client cannot extend its time.
func (t *Table) Reserve(id uint64, keys [][]byte) { t.ReserveLonger(id, keys, 0) }

// ReserveLonger is Reserve with extra time, of which it grants at most 500 ms.
func (t *Table) ReserveLonger(id uint64, keys [][]byte, extra time.Duration) {
	t.reserve(id, keys, min(extra, maxReserveExtra))
}

// ReserveGuarded is ReserveLonger for a guarded transaction. It grants at most 10 s.
func (t *Table) ReserveGuarded(id uint64, keys [][]byte, extra time.Duration) {
	t.reserve(id, keys, min(extra, maxGuardedExtra))
}

func (t *Table) reserve(id uint64, keys [][]byte, extra time.Duration) {
	t.expireReservations()
	if t.machine.reservedKeys+len(keys) > maxReservedKeys {
		return
	}
	r := &reservation{id: id, expiresAt: t.deadlineAfter(ReserveFor + extra)}
	for _, key := range keys {
		if t.reservationByKey[string(key)] == nil {
			r.keys = append(r.keys, string(key))
			putInMap(&t.reservationByKey, r.keys[len(r.keys)-1], r)
		}
	}
	if len(r.keys) > 0 {
		t.machine.reservedKeys += len(r.keys)
		t.reservations = append(t.reservations, r)
		t.activate()
	}
	t.wakeWaiters()
}

// extendReservation gives a reservation the time for the decision of the write that has arrived for it. That write locks no key in its home.
func (t *Table) extendReservation(id uint64, until Time) {
	for _, r := range t.reservations {
		if r.id == id && t.host.Now() < r.expiresAt {
			r.expiresAt = max(r.expiresAt, until)
		}
	}
}

// Release ends the reservations with this ID, and serves the requests that have waited for them.
func (t *Table) Release(id uint64) {
	t.releaseReservation(id)
	t.wakeWaiters()
}

// releaseReservation is Release for callers that call wakeWaiters later.
func (t *Table) releaseReservation(id uint64) {
	if id != 0 {
		t.endReservations(func(r *reservation) bool { return r.id == id })
	}
}

func (t *Table) expireReservations() {
	now := t.host.Now()
	t.endReservations(func(r *reservation) bool { return now >= r.expiresAt })
}

func (t *Table) endReservations(ends func(*reservation) bool) {
	t.reservations = slices.DeleteFunc(t.reservations, func(r *reservation) bool {
		if !ends(r) {
			return false
		}
		for _, key := range r.keys {
			delete(t.reservationByKey, key)
		}
		t.machine.reservedKeys -= len(r.keys)
		t.needsWake = true
		return true
	})
}
