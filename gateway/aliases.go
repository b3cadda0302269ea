package gateway

import (
	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/gateway/internal/web"
	"github.com/kringdb/kring/gateway/internal/web/admin"
)

// What a gateway needs from its Config.Client. *client.Client implements all of these.
type (
	// Backend has the calls that every Config.Client must have: KV and Cluster.
	Backend = core.Backend
	// KV has the calls that read and write one key.
	KV = core.KV
	// Cluster has the calls that describe and recover the cluster.
	Cluster = core.Cluster

	// Lister is optional. It lists and counts keys.
	Lister = core.Lister
	// Transactor is optional. It changes several keys at once.
	Transactor = core.Transactor
	// Toucher is optional. It changes the TTL of a key.
	Toucher = core.Toucher
	// PrefixDeleter is optional. It deletes the keys of a prefix.
	PrefixDeleter = core.PrefixDeleter
	// KeyWatcher is optional. It watches keys.
	KeyWatcher = core.KeyWatcher
	// BackupCalls is optional. It serves backups and restores.
	BackupCalls = core.BackupCalls
	// Measurer is optional. It asks the nodes which keys take the space.
	Measurer = core.Measurer
	// BusyNodes is optional. It asks the nodes for their busiest partitions and keys.
	BusyNodes = core.BusyNodes
	// NoteBusy reports the rates of a gateway's clients to a node.
	NoteBusy = core.NoteBusy
	// CheckedNodes is optional. It starts and follows the nodes' background check.
	CheckedNodes = core.CheckedNodes
	// Detours is optional. It lists the nodes that the client does not reach directly.
	Detours = core.Detours
)

// What a gateway needs from its Config.Control. *client.Coordinators implements all of these.
type (
	// Control has the calls to the coordinators for operations and events.
	Control = admin.Control
	// Tokens is optional. It changes the list of tokens.
	Tokens = admin.Tokens
	// Levels is optional. It raises the cluster level.
	Levels = admin.Levels
	// DefaultTTLs is optional. It changes default TTLs.
	DefaultTTLs = admin.DefaultTTLs
)

// Opening is the Backend of a gateway that listens before its cluster has formed. Until its Run has opened the real
// Backend, it refuses every call with the reason. The zero value is ready to use.
type Opening = core.Opening

// Heartbeat sends one heartbeat to any coordinator that answers.
type Heartbeat = core.Heartbeat

// AskAccess asks one node for the list of tokens that it uses.
type AskAccess = core.AskAccess

// Renewable is implemented by connections that can become outdated, because their certificate has been replaced.
type Renewable = core.Renewable

// ParseOrigin checks an entry of Config.AllowedOrigins, and returns it as browsers send it.
func ParseOrigin(text string) (string, error) { return web.ParseOrigin(text) }
