// Package consensus runs raft for one coordinator, and owns its data directory.
//
// The library hashicorp/raft assumes that the disk works, that a disk is never wiped, and that an address always
// belongs to the same server. In a real cluster, disks fill up or hang, volumes are replaced, and containers restart
// with the addresses of others. Raft would then panic, keep a leader that cannot decide, or lose decisions.
//
// This package wraps raft's storage and its network, so that the assumptions hold:
//
//   - disk.go locks the directory, checks its owner, and repairs an interrupted bootstrap. disk_rotation.go repairs an
//     interrupted change of the log's file.
//   - disk_log.go repeats a failed operation until the disk accepts it. To raft, a failing disk is only slow.
//   - disk_watchdog.go notices a slow disk. stream.go then closes raft's connections, and the other coordinators elect
//     a leader among themselves.
//   - vote_filter.go withholds the vote of a coordinator whose disk was empty, until the disk holds all decisions.
//   - peer_transport.go looks up the address for every message, and drops answers of the wrong coordinator.
//   - stream.go and cluster_tag.go refuse the messages of other clusters.
//
// Open a [Disk], [Start] a [Group] on it, and close both in the reverse order. group.go proposes commands, and members.go
// changes which coordinators there are. Commands are bytes: the package knows neither the state of the cluster nor gossip.
package consensus
