package client

// Guard stands for the keys of one partition that a read has found absent. The zero value is no guard.
type Guard uint64

// Guarded lets a transaction depend on very many absent keys. It needs the right to write the keys.
//
// With this option, an Atomic of OpGet whose keys are in one partition returns a Guard for its absent keys, in place of an
// Absence. A later transaction needs no check for each of them. It names the guard in the Condition of any one key of that
// partition. The condition fails if one of the keys has been written since. It also fails after a minute, after a change of the
// primary, and after a transaction with that guard has committed. If a node has no room for a guard, it returns none.
//
// Any other Atomic with this option may have up to MaxGuardedOps operations. A read with a reservation returns no guard, but may ask
// ReserveLonger for 10 s.
func Guarded() Option { return func(o *options) { o.guarded = true } }

// MaxGuardedOps replaces MaxAtomicOps for an Atomic with the option Guarded.
const MaxGuardedOps = 100_000
