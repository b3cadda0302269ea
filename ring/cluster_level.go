package ring

// NewestLevel is the highest cluster level that this release supports. The cluster level (Settings.Level) decides which
// additions the members may use in logs, data directories and the protocol. A member uses an addition only if the
// cluster has at least the level of that addition. So members of older releases work beside newer ones until an
// operator raises the level. After that, older members are refused.
//
//	0  the first release, which has no levels
//	1  coordinators keep the level, and refuse commands and fields that they do not know
//	2  nodes store transactions
//	3  coordinators keep tokens
//	4  nodes serve watches and backups, and change the TTL of a key
//	5  nodes keep large values in value files, and apply default TTLs; coordinators store concerns as events, and mark recovered partitions
//	6  nodes run transactions over any keys
//	7  coordinators sideline slow nodes; snapshots carry lost values; transactions have up to 10,000 keys; gateways store trees
//	8  coordinators keep the zones that primaries prefer, and mark nodes whose disk is full; nodes keep guards and frozen states,
//	   and serve continuous backups; gateways send keyspace notifications, and count their clients
//	9  coordinators keep the weights of heavy partitions, groups of nodes, what operations have moved, and a note for each continuous backup;
//	   nodes open links on demand, and answer near reads; a cluster can be read-only, or a standby
//	10 a standby keeps its record among its keys, and the list of tokens says which ones came from its source;
//	   coordinators keep the near reads of nodes and a pause of the balance; a zone that an operator sets keeps the node's machine
//	11 the settings have a revision; coordinators record the release of the applier and of each continuous backup, and which notes of
//	   restores come from their backup
//	12 coordinators keep their newest decisions, and the losses that no operator has released;
//	   nodes list folders, and mark renewals in their logs
//	13 nodes mark renewals within transactions
//	14 nodes keep the order of pipelined writes
//	15 coordinators keep the intent of each move, and count a copy for an operation when it has arrived
const NewestLevel = 15

// ConcernLevel is the cluster level from which coordinators store concerns as events, and set Partition.Recovered.
const ConcernLevel = 5

// TransactionLevel is the cluster level from which nodes store transactions.
const TransactionLevel = 2

// TokenLevel is the cluster level from which coordinators keep tokens.
const TokenLevel = 3

// WatchLevel is the cluster level from which nodes serve watches.
const WatchLevel = 4

// BackupLevel is the cluster level from which nodes take part in backups and restores.
const BackupLevel = 4

// TouchLevel is the cluster level from which nodes change the TTL of a key, and give new counters a TTL.
const TouchLevel = 4

// ValueFilesLevel is the cluster level from which nodes keep large values in value files.
const ValueFilesLevel = 5

// DefaultTTLLevel is the cluster level from which coordinators keep default TTLs, and nodes apply them.
const DefaultTTLLevel = 5

// AnyKeysLevel is the cluster level from which a transaction may have keys with different hash tags. From this level on,
// nodes also know reservations and the condition that a key has stayed absent.
const AnyKeysLevel = 6

// SidelineLevel is the cluster level from which coordinators sideline slow nodes.
const SidelineLevel = 7

// RepairLevel is the cluster level from which a snapshot may contain a key whose value is damaged on all replicas. Below
// it, such a key stops the moves of its partition. All other repairs need no level.
const RepairLevel = 7

// TreeLevel is the cluster level from which gateways store streams and large collections of Redis as trees.
const TreeLevel = 7

// LargeTransactionLevel is the cluster level from which a transaction may have more than 1,024 keys.
const LargeTransactionLevel = 7

// StandingLevel is the cluster level from which the partition map has Member.Full, Member.Reluctant and Settings.PrimaryZones.
const StandingLevel = 8

// NotificationLevel is the cluster level from which all gateways send Redis's keyspace notifications.
const NotificationLevel = 8

// GuardLevel is the cluster level from which nodes guard absent keys, and take guarded transactions of up to 100,000 keys.
const GuardLevel = 8

// FrozenLevel is the cluster level from which nodes keep a frozen state of a partition for the reads of a client.
const FrozenLevel = 8

// StreamLevel is the cluster level from which nodes serve continuous backups, and coordinators record their progress.
const StreamLevel = 8

// BusyLevel is the cluster level from which gateways, and no longer nodes, count the keys of the gateways' clients.
const BusyLevel = 8

// WeightLevel is the cluster level from which coordinators keep the weights of heavy partitions.
const WeightLevel = 9

// NearLevel is the cluster level from which clients send reads to followers in their own zone.
const NearLevel = 9

// BalanceLevel is the cluster level from which coordinators keep the near reads of nodes and a pause of the balance. From this level
// on, a zone that an operator sets keeps the node's machine.
const BalanceLevel = 10

// GroupLevel is the cluster level from which the partition map has Settings.GroupSize and Member.Group.
const GroupLevel = 9

// OperationsLevel is the cluster level from which coordinators count what each operation moves. From this level on, a drain or
// a removal may have several nodes, and a successor may start after its replacement and inherits the weight.
const OperationsLevel = 9

// StreamTargetLevel is the cluster level from which coordinators record the progress of each continuous backup on its
// own.
const StreamTargetLevel = 9

// FenceLevel is the cluster level from which the partition map has Settings.Fence.
const FenceLevel = 9

// MaxTargetNameBytes limits the name under which coordinators record the target of a continuous backup.
const MaxTargetNameBytes = 256
