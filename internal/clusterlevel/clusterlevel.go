// Package clusterlevel lists the additions to logs, data directories and the protocol, each with the cluster level
// from which members use it (see ring.NewestLevel). The first release has level 0. From level 1 on, coordinators keep
// the level, and refuse commands and fields that they do not know.
package clusterlevel

// Newest is the highest level that this release supports.
const Newest = 16

// Floor is the lowest level at which this release serves, and FloorRelease the release before this one, whose highest
// level it is. The leader raises a cluster that was stored at a lower level.
const (
	Floor        = 15
	FloorRelease = "0.13.0"
)

// UpgradeAdvice tells operators what to do after they have started this release beside one before FloorRelease.
const UpgradeAdvice = "Either return to the old release and upgrade to " + FloorRelease + " first, " +
	"or stop all members and start them with this release"

// The additions, in the order of their levels. A released one never changes.
const (
	Transactions = 2 // nodes store transactions

	Tokens = 3 // coordinators keep tokens

	Watches = 4 // nodes serve watches
	Backups = 4 // nodes take part in backups and restores
	Touch   = 4 // nodes change the TTL of a key, and give new counters a TTL

	Concerns    = 5 // coordinators store concerns as events, and set Partition.Recovered
	ValueFiles  = 5 // nodes keep large values in value files
	DefaultTTLs = 5 // coordinators keep default TTLs, and nodes apply them

	AnyKeys = 6 // transactions span hash tags; nodes know reservations, and the condition "stayed absent"

	Sidelining        = 7 // coordinators sideline slow nodes
	LostValues        = 7 // snapshots carry keys whose value is damaged on all replicas; below it, they stop moves
	Trees             = 7 // gateways store Redis's streams and large collections as trees
	LargeTransactions = 7 // a transaction may have more than 1,024 keys

	Standing          = 8 // the partition map has Member.Full, Member.Reluctant and Settings.PrimaryZones
	Notifications     = 8 // all gateways send Redis's keyspace notifications
	Guards            = 8 // nodes guard absent keys, and take guarded transactions of up to 100,000 keys
	FrozenStates      = 8 // nodes keep a frozen state of a partition for the reads of a client
	ContinuousBackups = 8 // nodes serve continuous backups, and coordinators record their progress
	BusyClients       = 8 // gateways, and no longer nodes, count the keys of the gateways' clients

	Weights       = 9 // coordinators keep the weights of heavy partitions
	NearReads     = 9 // clients send reads to followers in their own zone
	Groups        = 9 // the partition map has Settings.GroupSize and Member.Group
	Operations    = 9 // operations count their moves, have several nodes, and wait for a successor
	BackupTargets = 9 // coordinators record the progress of each continuous backup on its own
	Fence         = 9 // the partition map has Settings.Fence
	OnDemandLinks = 9 // nodes open links on demand; older releases expect one from every member

	Balance       = 10 // coordinators keep near reads and a pause of the balance; a zone keeps its node's machine
	StandbyRecord = 10 // a standby keeps its record among its keys, and tokens say where they came from

	Revisions = 11 // settings have a revision; coordinators record the releases of appliers and backups

	History  = 12 // coordinators keep their newest decisions, and notes of losses
	Folders  = 12 // nodes list folders
	Renewals = 12 // nodes mark the log entries that change only a TTL

	AtomicRenewals = 13 // the parts of a transaction can have that mark too

	Pipelines = 14 // a write can name the request that must precede it in the log

	Intents  = 15 // coordinators keep the intent of each move, and count a copy when it has arrived
	Refusals = 15 // nodes keep the refusals of a batch with an idempotency key

	ClosedRanges = 16 // the fence closes the keys that a restore or a standby's first load has yet to complete
	UsedTargets  = 16 // coordinators remember the targets of backups
)
