// Package coordinator implements Kring's coordinators. One, three or five of them keep the cluster's members and the
// configuration of every partition in a raft log. They send this partition map to every client that asks. No value ever
// passes through a coordinator. Reads and writes continue while all coordinators are unreachable.
//
// How a change is made, from the outside in:
//
//  1. server.go, map_feed_watch.go, cluster_status.go: a call is decoded and answered, or forwarded to the leader (server_forward.go).
//  2. membership.go, heartbeat.go, leader.go: the leader decides what to propose. These files keep the clocks and the
//     reports of the nodes, and failover.go declares nodes failed. Package plan contains the other decisions.
//  3. Package state applies the command, in the same way on every coordinator.
//  4. fsm.go connects the state to raft, and map_feed.go sends the new partition map to all watchers.
//
// Package internal/consensus runs raft and owns the data directory. bootstrap.go founds a cluster, and voters.go changes
// which coordinators there are. After restore.go or restore_rebuild.go has replaced lost coordinators, adopt_run.go asks the nodes
// what was decided, and package internal/adopt evaluates their answers.
package coordinator
