package client

import (
	"hash/crc32"
	"math/rand/v2"
	"slices"
	"sync"
	"time"
)

// reservationDuration is how long a reservation lasts on fast disks.
const reservationDuration = 50 * time.Millisecond

// Reservation connects a read with the write that depends on it; see Reserve. The zero value is no reservation.
type Reservation uint64

// NewReservation returns a Reservation that no other caller uses. It sends no request.
func NewReservation() Reservation { return Reservation(rand.Uint64() | 1) }

// Reserve lets a read and the write that follows it succeed on keys that other callers change all the time.
//
// With this option, an Atomic of OpGet reserves its keys for at most 50 ms and the time of three commits. Meanwhile, other
// writes of these keys wait, and so do other reads with Reserve. Plain reads do not wait. Give the same option to the next Atomic, Put or Delete.
// That call waits for no reservation, and ends its own. If you write nothing, an Atomic of OpCheck ends it.
//
// A reservation is no lock: it can end early, and nodes ignore it without the right to write. So the write still
// needs its conditions. Reserve only after a conflict, as Update does.
func Reserve(r Reservation) Option { return func(o *options) { o.reservation = r } }

// ReserveLonger is Reserve for a caller that needs extra time between its read and its write.
// Nodes grant at most 500 ms.
func ReserveLonger(r Reservation, extra time.Duration) Option {
	return func(o *options) { o.reservation, o.extraReservationTime = r, min(max(extra, 0), time.Minute) }
}

// contendedDuration is how long after a conflict Update reserves a key at its first try.
const contendedDuration = 10 * time.Second

// contendedKeys has the keys on which Update has had conflicts. A try without a reservation would wait behind all other callers,
// only to fail. Keys share slots by their hash.
type contendedKeys struct {
	mu    sync.Mutex
	slots [256]struct {
		hash  uint32
		until time.Time
	}
}

func (k *contendedKeys) record(key []byte) {
	hash := crc32.ChecksumIEEE(key)
	k.mu.Lock()
	defer k.mu.Unlock()
	slot := &k.slots[uint8(hash)]
	slot.hash, slot.until = hash, time.Now().Add(contendedDuration)
}

func (k *contendedKeys) hasAny(keys [][]byte) bool {
	now := time.Now()
	k.mu.Lock()
	defer k.mu.Unlock()
	return slices.ContainsFunc(keys, func(key []byte) bool {
		hash := crc32.ChecksumIEEE(key)
		slot := &k.slots[uint8(hash)]
		return slot.hash == hash && now.Before(slot.until)
	})
}
