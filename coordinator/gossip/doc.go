// Package gossip keeps the list of a cluster's processes (coordinators, nodes and gateways) with hashicorp/memberlist,
// and reports which of them are alive. The list is a hint. The coordinators decide by heartbeats and raft.
//
// This package is not part of Kring's public Go API: any release may change it.
//
// A process that belongs to a cluster publishes a digest of the cluster's ID, in GossipMeta.cluster. It ignores every
// member with another digest, and does not pass on what it hears of them. So two clusters with the same name stay apart,
// even if one process has joined both. A process without a digest is new. All clusters accept it,
// and it accepts all members. A new process gets its cluster from its data directory, from its registration, or from the
// first partition map that it receives. It asks only the cluster that has the most addresses in Config.Join (plurality.go).
//
// Several processes may run as the same member, with one role and ID. The address that was known first keeps the member
// for as long as a process runs there (duplicate_ids.go).
//
// This package hides the pitfalls of memberlist from its callers:
//
//   - Members() deadlocks inside an event callback. The callbacks here only update this package's own map and raise
//     flags.
//   - memberlist reports a restart on the same address as an update, and ignores a known name on a new port for a
//     while. Members are therefore named role/id/boot-id and repeat that name in their metadata. The boot ID is random
//     at every start. The name includes the role because IDs are unique only within a role. The coordinator, node and
//     gateway of one host may share an ID.
//   - Two members with the same name see only themselves, and memberlist returns no error. The boot ID makes names
//     unique. If two boots of one role and ID are alive, Member.Rivals reports it.
//   - memberlist panics if the metadata exceeds 512 bytes. New returns an error instead.
//   - memberlist binds every interface if BindAddr is a host name. Config accepts only IPs.
//   - Two clusters without a label merge when they meet. The label is the cluster's name, and Config requires one. Two
//     clusters may have the same name: see above.
//   - The event for a member that leaves may still show it as alive. This package relies on the kind of event. Before a
//     clean stop, the member announces it in its metadata.
//   - LocalNode returns memory that later updates change without a lock. This package does not use it.
//   - memberlist forgets dead members after a while, so it never heals a longer network partition. Run keeps contacting
//     the addresses in Config.Join that no live member has.
package gossip
