// Package clusterlevel lists the additions to logs, data directories and the protocol, each with the cluster level
// from which members use it (see ring.NewestLevel). The first release has level 0. From level 1 on, coordinators keep
// the level, and refuse commands and fields that they do not know.
package clusterlevel

// Newest is the highest level that this release supports.
const Newest = 17

// Floor is the lowest level at which this release serves, and FloorRelease the release before this one, whose highest
// level it is. The leader raises a cluster that was stored at a lower level.
const (
	Floor        = 16
	FloorRelease = "0.14.0"
)

// UpgradeAdvice tells operators what to do after they have started this release beside one before FloorRelease.
const UpgradeAdvice = "Either return to the old release and upgrade to " + FloorRelease + " first, " +
	"or stop all members and start them with this release"

// The levels up to Floor remain only for code that reads stored data. Above all, a coordinator must replay its log
// under the rules of the level at which each entry was written.
const (
	Tokens        = 3  // coordinators keep tokens
	Concerns      = 5  // coordinators store concerns as events, and set Partition.Recovered
	ValueFiles    = 5  // nodes keep large values in value files, which older releases cannot open
	Groups        = 9  // the partition map has Settings.GroupSize and Member.Group
	Operations    = 9  // operations count their moves, have several nodes, and wait for a successor
	Balance       = 10 // a zone keeps its node's machine
	StandbyRecord = 10 // a standby keeps its record among its keys, and tokens say where they came from
	Revisions     = 11 // settings have a revision; coordinators record the releases of appliers and backups
	History       = 12 // coordinators keep their newest decisions, and notes of losses
	Intents       = 15 // coordinators keep the intent of each move, and count a copy when it has arrived
)

// RestoreOwners is the level from which the fence names the owner of each restore's range, a standby closes the ranges
// of its source, and nodes report closed ranges and unsettled transactions with their positions.
const RestoreOwners = 17

// WriteOptions is the level from which a write may carry the answer that its idempotency key replays, and an increment
// or a touch may name a time of expiry.
const WriteOptions = 17
