// Package replica implements the replication protocol of one node as a pure state machine. Each partition has a primary
// and backups, under a configuration manager (after PacificA, Lin et al. 2008, and Vertical Paxos, Lamport et al.
// 2009). The backups grant read leases to the primary. The package has no goroutine, clock, socket or disk of its own.
// Time, messages, syncs and applies come in as events through Core.Step. The caller gets its work from Core.Out,
// Core.Collect and Core.TakeApplies.
//
// # One Core per node
//
// A Core holds all partitions of its node. Nodes keep leases alive in pairs, not for each partition. One lock, one
// clock reading and one set of outgoing queues serve a whole frame of requests. The caller provides the lock.
//
// # Pull, not push
//
// Step only marks what is due to a peer. When the previous frame to a peer has gone out, the peer's sender calls
// Collect. Each call gets one message per partition with everything new. So new entries join the next free frame, and
// acks and commit points are cumulative by construction. The caller pulls committed entries in the same way, with
// TakeApplies.
//
// # Positions
//
// Step numbers the records for the disk from 1, in the order of output. The event Synced names the highest number that
// is durable. Nothing is acked, counted or promised before it is durable.
//
// # The in-sync set
//
// The primary maintains the in-sync sets of its partitions. It requests changes from the coordinators (Output.Changes).
// Each change is a compare-and-set on the epoch. If a member has answered nothing for Config.SilentAfter, the primary
// requests to make it a joiner, as long as Config.MinInSync replicas remain. Clients' requests wait meanwhile. If a
// joiner has caught up, the primary requests its addition. The same change can remove a failed member that had to stay
// because of Config.MinInSync. A requested change may be decided at any time until the epoch moves, so an addition
// counts from the request on.
//
// If an open primary is also the primary of the next epoch, it continues under that epoch (stayPrimary). Every other change
// of the epoch closes the partition. The replica then opens it again as its primary (becomePrimary), or takes another role
// (follow).
//
// # Snapshots
//
// If the primary's log no longer holds the next entry of a joiner, the primary says so (Append.FetchSnapshot). The
// joiner then requests the primary's applied state from its caller (Output.Fetches). The caller loads this snapshot
// into a new generation. The comment on fetch explains why the switch to the snapshot takes back no ack. A snapshot
// stays valid across epochs, because every applied entry is committed permanently.
//
// # Handovers
//
// Release closes an open primary. Once everything is committed, the primary requests the change with Released set. Then
// the successor need not wait until its grant ends. If nothing is decided within a second, the primary serves on
// without leases and requests a new epoch for itself. Leave does this for a whole node. It also requests that the node
// leaves the in-sync sets in which it is a backup.
//
// # Rules kept here (numbers of docs/replication.md)
//
//	1      a removal counts once it is decided: until then, commits wait for the member (advanceCommit)
//	2      an addition counts from its request on (ask), for commits, leases and barriers
//	4, 24  epochs are compared on every request and message; a stale request is answered with the newer configuration
//	5      lower epochs are refused; a promise is durable before its ack (canAck)
//	6      a restarted primary stays closed until a higher epoch arrives (partition.restarted); a primary sends,
//	       commits and requests nothing in an epoch before its promise is durable (canAck)
//	7      an epoch opens with a no-op that is durable on the whole in-sync set (openIfReady), unless it directly
//	       follows an epoch of the same open primary
//	8      entries keep their original epoch; a log is truncated at the first mismatch, never below the commit point
//	       (receiveAppend)
//	9      members are (node, store ID) (ring.Replica everywhere)
//	10     a joiner is added when it has everything committed, or the whole log of an opening primary (caughtUp); only
//	       a joiner switches to a snapshot, never below what it has acked, and it acks the switch once that is durable
//	       (flipIfReady)
//	11     Read checks the lease after the caller has read and before it answers; a read from before the partition
//	       opened is refused (Read.ReadAt)
//	12, 13 a promoted replica waits until the grants that it gave have ended, a restarted one until those that it may
//	       have given have ended (grantUntil); after a release no grant is in use (takesReleased)
//	14     a lease needs every in-sync member (leaseHolds)
//	15     a beacon extends leases only for the partitions and epochs that it listed, as the sender remembers them
//	       (receiveBeaconAck)
//	17     answers show committed state: a failed condition waits for the entry that it depends on, and for the lease
//	       (answerWithoutLogging)
//	18     retries under one request ID execute once: a logged request gets its first answer again; a retry is not
//	       executed if an earlier attempt may be forgotten or a later one has arrived (ids.go)
//	19     a key has expired once the log says so, whatever the clocks say (expiry.go); keys expire by the caller's
//	       clock, not by hybrid time, which only orders entries and never falls along a log (append)
//	27     a restarted replica asks where the in-sync logs end before it begins an epoch as its primary (log_end.go)
//	28     a transaction is one entry, judged against one moment of the log (transaction.go)
package replica
