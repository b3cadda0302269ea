// Package txn implements transactions over several partitions as a pure state machine. It has no goroutine, clock, socket
// or disk of its own. Package replica drives it, and provides the log of each partition and the messages between them.
//
// # The commit
//
// The client sends one request to the home, the partition of its first key. The home's primary runs two-phase commit with
// presumed abort (Mohan et al., 1986). The other partitions are participants. One try of a request is a run.
//
//	entry      logged by     effect
//	OpPrepare  participant   checks the conditions, and locks the keys
//	OpDecide   home          checks the home's conditions, and writes its keys; this commits the transaction
//	OpResolve  participant   writes the keys of a commit, and unlocks them; then the home answers
//	OpForget   home          removes the decision; usually the home's next OpDecide does that instead
//
// # State
//
// Only an open primary has a Table, with the partition's locks, waiting requests and runs. The store keeps every lock and
// every decision, so the next primary rebuilds its Table from there. Undecided runs, waiting requests, reservations and
// delete marks are only in memory. Their loss makes clients retry.
//
// # Rules
//
// Comments name rules by number. README.md lists them with their code and tests, and has transcripts of the protocol.
package txn
