package ring

import "github.com/kringdb/kring/internal/clusterlevel"

// NewestLevel is the highest cluster level that this release supports. The cluster level (Settings.Level) decides which
// additions the members may use in logs, data directories and the protocol. A member uses an addition only if the
// cluster has at least the level of that addition. So members of older releases work beside newer ones until an
// operator raises the level. After that, older members are refused.
const NewestLevel = clusterlevel.Newest

// The cluster levels of some additions. docs/reference/operations.md lists all levels.
const (
	TransactionLevel      = clusterlevel.Transactions
	TokenLevel            = clusterlevel.Tokens
	WatchLevel            = clusterlevel.Watches
	BackupLevel           = clusterlevel.Backups
	TouchLevel            = clusterlevel.Touch
	ConcernLevel          = clusterlevel.Concerns
	ValueFilesLevel       = clusterlevel.ValueFiles
	DefaultTTLLevel       = clusterlevel.DefaultTTLs
	AnyKeysLevel          = clusterlevel.AnyKeys
	SidelineLevel         = clusterlevel.Sidelining
	RepairLevel           = clusterlevel.LostValues
	TreeLevel             = clusterlevel.Trees
	LargeTransactionLevel = clusterlevel.LargeTransactions
	StandingLevel         = clusterlevel.Standing
	NotificationLevel     = clusterlevel.Notifications
	GuardLevel            = clusterlevel.Guards
	FrozenLevel           = clusterlevel.FrozenStates
	StreamLevel           = clusterlevel.ContinuousBackups
	BusyLevel             = clusterlevel.BusyClients
	WeightLevel           = clusterlevel.Weights
	NearLevel             = clusterlevel.NearReads
	GroupLevel            = clusterlevel.Groups
	OperationsLevel       = clusterlevel.Operations
	StreamTargetLevel     = clusterlevel.BackupTargets
	FenceLevel            = clusterlevel.Fence
	BalanceLevel          = clusterlevel.Balance
)

// MaxTargetNameBytes limits the name under which coordinators record the target of a continuous backup.
const MaxTargetNameBytes = 256
