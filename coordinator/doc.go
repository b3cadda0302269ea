// Package coordinator implements Kring's coordinators. One, three or five of them keep the cluster's members and the
// configuration of every partition in a raft log. They send this partition map to every client that asks. No value ever
// passes through a coordinator. Reads and writes continue while all coordinators are unreachable.
//
// This package is not part of Kring's public Go API: any release may change it.
//
// # The path of a decision
//
//  1. A call arrives at any coordinator (server.go), which forwards it to the leader (runOnLeader).
//  2. The leader checks the request, and proposes a command to raft (Coordinator.propose). Its own loop proposes
//     commands in the same way (leader.tick).
//  3. When a majority has synced the command, every coordinator applies it (stateMachine.ApplyBatch). The rules are in
//     package state, which is pure, so all coordinators reach the same result.
//  4. Each coordinator publishes the new partition map (mapFeed.publish), and streams the change to its own watchers
//     (server.WatchRing).
//
// # The path of a failover
//
//  1. The leader records the nodes' heartbeats, in memory only (heartbeatTracker.recordHeartbeat).
//  2. At each tick, it classifies every node as healthy, suspect or failed (heartbeatTracker.healthView).
//  3. plan.Failover chooses new primaries among the in-sync replicas, and the leader proposes them (leader.failOver).
//  4. If the node stays down for Config.OutAfter, the planner re-replicates its copies (nodesToReplace).
//
// # The path of a move
//
//  1. A node joins (Coordinator.registerNode), or an operator starts an operation (Coordinator.startOperation).
//  2. Package plan computes where the copies belong, and the leader proposes the next joiners (leader.planMoves).
//  3. The nodes transfer the data. The answers to their heartbeats carry the rate limits (leader.throttleMoves), and
//     request handovers.
//  4. When a joiner has caught up, its primary asks to add it to the in-sync set (Coordinator.changePartitions).
//  5. The planner removes the old copy. An operation ends when it has no work left (leader.completeOperations).
//
// # Files
//
// Related files share a prefix. These run a coordinator:
//
//   - coordinator.go, config.go, disk_wait.go: the start, the stop and the settings of the process.
//   - server*.go, access.go: the gRPC server, forwarding to the leader, and tokens.
//   - propose.go, fsm*.go: commands into and out of raft. Package internal/consensus runs raft and owns the disk.
//   - leader*.go: the leader's loop, times without a leader, and a leader that lacks CPU time.
//   - bootstrap*.go, identity.go: founding a cluster, its ID, and members with a duplicate ID.
//   - voters*.go, peers.go: adding, removing and checking coordinators. Package gossip finds their addresses.
//
// These decide about nodes and partitions:
//
//   - membership*.go, heartbeat*.go, failover.go: registrations, heartbeats, clocks and failed nodes.
//   - change*.go: changes of a partition's configuration. recover.go has those that an operator forces after a loss.
//   - planner_*.go: the inputs and steps of package plan. Package internal/weigh supplies the partitions' weights.
//   - operations_*.go: drains, removals and other operations. Package internal/preview computes their dry runs.
//   - sideline*.go: slow nodes, which package internal/slow detects.
//   - store_*.go: when a node may replace or wipe its store.
//   - settings_*.go, level.go, fence.go: the cluster's settings, its level, and read-only clusters and standbys.
//
// These report the state:
//
//   - map_feed*.go, events_*.go: the streams of partition maps and of events.
//   - cluster_status.go, concerns.go, metrics*.go: the status and the metrics, as package health evaluates them.
//   - backup_notes.go: the progress of backups and restores of keys.
//
// These recover from the loss of the coordinators' own state:
//
//   - backup.go, restore*.go: a backup of that state, and a new data directory with or without such a backup.
//   - adopt_*.go: restored coordinators fetch the nodes' records first. Package internal/adopt reconciles them.
//   - rollback.go: detecting that nodes know decisions which the coordinators lack.
//
// # Locks
//
// stateMachine.mu guards the replicated state. Its holder may lock the two feeds, which never wait for a watcher. A
// published partition map is never modified, so its readers need no lock (mapFeed.table).
//
// The fields of type leader belong to the goroutine of its loop. State that the loop shares with calls, such as
// heartbeatTracker and copySizes, has its own locks. It is not replicated: leader.resetLeaderState drops it, and the
// next leader rebuilds it from heartbeats.
package coordinator
