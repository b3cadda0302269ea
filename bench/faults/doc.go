// Package faults injects faults into a running cluster under load and checks what the clients observed.
//
// This package is not part of Kring's public Go API: any release may change it.
//
// Run starts the load: registers, unique inserts, lists that grow by compare-and-set, counters, expiring keys, listings,
// transactions and backups. It then injects one fault after the other. A seed decides the schedule. Finally Run
// heals the cluster and reads back every acknowledged write. The report contains:
//
//   - each fault, with the evidence that it took effect and the recovery time
//   - the operations by outcome
//   - the longest times without an acknowledged write
//   - the verdict of every check
//
// # Checks
//
//   - Registers are linearizable. Porcupine checks one key at a time. The load renames hot keys within their partition,
//     so that each history stays short enough to check. A check that times out is a failure.
//   - Every acknowledged write is present after healing, with its bytes and version. No refused write ever appears.
//   - The versions of a key only rise, in real time.
//   - Lists: each read continues the one before. Every acknowledged element is present exactly once.
//   - Counters: no two increments return the same number. The final value is the sum of the acknowledged increments,
//     plus at most those of unknown outcome.
//   - Expiring keys are readable until they expire. Once a client has seen such a key absent, it stays absent.
//   - Listings: each has every key once, in order, although faults happen between its pages.
//   - Transfers between accounts never change the total, in any read of all accounts and in any restored backup.
//   - Appends to several lists, mixed with requests for single keys, are strictly serializable: their dependencies and
//     their order in real time have no cycle.
//   - A repeat of a write that returns a value or a sum gets the first answer.
//   - At the end, no key is locked.
//   - Each epoch has one primary: no two nodes answer in the same epoch of a partition.
//   - Copies: all copies of a partition are equal byte for byte at the same sequence number.
//
// # Interfaces to the environment
//
// The package starts no process and cuts no link. The caller that runs the processes implements Cluster, and optionally
// Network, Disks and other interfaces. The load reaches the cluster through a Store, as any client does.
//
// A run is void if it has fewer effective faults or acknowledged writes than required. A void run proves nothing: it is
// neither a pass nor a violation.
package faults
