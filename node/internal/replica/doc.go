// Package replica implements the replication protocol of one node as a pure state machine. Each partition has a primary
// and followers, under a configuration manager (after PacificA, Lin et al. 2008, and Vertical Paxos, Lamport et al.
// 2009). The followers grant read leases to the primary. The package has no goroutine, clock, socket or disk of its own.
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
// (becomeFollower).
//
// # Snapshots
//
// If the primary's log no longer holds the next entry of a joiner, the primary says so (Append.FetchSnapshot). The
// joiner then requests the primary's applied state from its caller (Output.Fetches). The caller loads this snapshot
// into a new generation. The comment on incomingSnapshot explains why the switch to the snapshot takes back no ack. A
// snapshot stays valid across epochs, because every applied entry is committed permanently.
//
// # Handovers
//
// Release closes an open primary. Once everything is committed, the primary requests the change with Released set. Then
// the successor need not wait until its grant ends. If nothing is decided within a second, the primary serves on
// without leases and requests a new epoch for itself. Leave does this for a whole node. It also requests that the node
// leaves the in-sync sets in which it is a follower.
//
// # Transactions across partitions
//
// Package txn has their rules. Each open primary has a txn.Table, which decides whether a request waits for a lock
// (txn_host.go). Its messages travel in the same frames as entries (txn_router.go).
//
// # Near reads
//
// A follower answers a Read with Near set if it can prove that its copy of the key is current (near.go). For that it needs a near
// lease, with which the primary promises to commit nothing without this follower (near_grant.go).
//
// # Reads from the disk
//
// With Config.DefersReads, no method reads the disk after New. The core asks its caller for each read (Output.Loads), and the
// request waits until the result returns as an event. So a slow disk delays only the requests that need it.
//
// # Rules
//
// Comments name rules by number. README.md lists them with their code and tests, and has seven transcripts of the protocol.
package replica
