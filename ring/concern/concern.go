// Package concern names the conditions that make requests fail or the next restart unsafe, or will do so unless an
// operator acts. Members report their own concerns in heartbeats, and the leading coordinator adds the others. Each
// concern appears in the status, as an event and in a metric.
//
// This package is not part of Kring's public Go API: any release may change it.
//
// Concerns are about members. Package coordinator/internal/health also explains partitions that do not serve.
package concern

import (
	"fmt"
	"slices"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// Kind is the name of a concern in the REST API and in metrics.
type Kind string

// Kinds that make the cluster degraded.
const (
	DiskFull           Kind = "disk_full"           // a node refuses writes
	CoordinatorDown    Kind = "coordinator_down"    // gossip reports it down
	Raft               Kind = "raft"                // a coordinator runs, and could not take part in an election
	SetBack            Kind = "set_back"            // nodes know decisions that the coordinators lack
	NodePath           Kind = "node_path"           // a node cannot reach another one that is up
	GatewayPath        Kind = "gateway_path"        // a gateway cannot reach a node that is up, not even through another
	StaleMap           Kind = "stale_map"           // a node does not receive the partition map
	CertificateInvalid Kind = "certificate_invalid" // it has expired, or its file would not load at a restart
	NotServing         Kind = "not_serving"         // partitions do not serve
	Damaged            Kind = "damaged"             // a node has found damage, and cannot repair it yet
	ValuesLost         Kind = "values_lost"         // values are damaged on all replicas
	CopiesDiffer       Kind = "copies_differ"       // in-sync copies differ at the same position
	Locked             Kind = "locked"              // transactions keep keys locked, because the partition that decides them does not answer
)

// Kinds that are warnings: every key can be read and written, with all redundancy.
const (
	DiskLow            Kind = "disk_low"
	Clock              Kind = "clock"
	Detour             Kind = "detour" // a gateway reaches a node only through another
	CertificateExpires Kind = "certificate_expires"
	Clash              Kind = "clash"          // several processes run as one member
	Level              Kind = "level"          // the cluster level can be raised
	SharedMachine      Kind = "shared_machine" // the failure of one machine would stop partitions
	SharedZone         Kind = "shared_zone"    // the failure of one zone would stop partitions
	ZoneUnknown        Kind = "zone_unknown"   // a node could not read its zone from Kubernetes, or a gateway's zone has no node
	Quarantine         Kind = "quarantine"     // the files of a damaged data directory take space that a node needs
	StopWaits          Kind = "stop_waits"     // a member delays its stop, because the cluster cannot spare it
)

// Kinds about slow nodes. The first one makes the cluster degraded, and the second one is a warning.
const (
	Sidelined Kind = "sidelined" // partitions do without a node, so they have one in-sync copy fewer
	Slow      Kind = "slow"      // a node holds up the others and cannot be sidelined, or is sidelined and has no copies
)

// Warnings about a balance that no placement can reach.
const (
	HotPartition   Kind = "hot_partition"   // one partition has more requests than a node's share
	LargePartition Kind = "large_partition" // one partition has more bytes than a node's share
	FewPartitions  Kind = "few_partitions"  // the cluster has too many nodes for its partitions
)

// BalancePaused is a warning: an operator has stopped the automatic balance.
const BalancePaused Kind = "balance_paused"

// MovesHeld is a warning: the balance has stopped early, because further moves would undo earlier ones.
const MovesHeld Kind = "moves_held"

// MovesOutrun is a warning: clients write to moving partitions faster than the rate limit of moves can follow.
const MovesOutrun Kind = "moves_outrun"

// Overload is a warning: a member refuses requests, because more arrive than the cluster can serve.
const Overload Kind = "overload"

// Capacity is a warning: the cluster could not carry its present load after the loss of one node or gateway, or a
// gateway is nearly full.
const Capacity Kind = "capacity"

// DiskBound is a warning: many requests wait for the disk of a node, because their keys are not in memory.
const DiskBound Kind = "disk_bound"

// StreamStopped is a warning: a continuous backup has run, and no longer saves the changes.
const StreamStopped Kind = "stream_stopped"

// ReadOnly is a warning: an operator has stopped the writes.
const ReadOnly Kind = "read_only"

// SettingsUnsure is a warning: restored coordinators could not tell which settings were the newest.
const SettingsUnsure Kind = "settings_unsure"

// LossHeld is a warning: the cluster has lost writes, and its backups keep the moment before that until its release.
const LossHeld Kind = "loss_held"

// PlainConnections is a warning: a member has an identity, but also accepts members without one.
const PlainConnections Kind = "plain_connections"

// OpenAccess is a warning: the cluster has tokens, but requests without one may do everything.
const OpenAccess Kind = "open_access"

// StandbyBehind makes a standby degraded: it could not take over with the source's recent keys.
const StandbyBehind Kind = "standby_behind"

// Restoring makes the cluster degraded: a restore has closed a range of keys to clients.
const Restoring Kind = "restoring"

var (
	degradingKinds = []Kind{DiskFull, CoordinatorDown, Raft, SetBack, NodePath, GatewayPath, StaleMap, CertificateInvalid, NotServing, Damaged, ValuesLost, CopiesDiffer, Locked, Sidelined,
		StandbyBehind, Restoring}
	warningKinds = []Kind{DiskLow, Clock, Detour, CertificateExpires, Clash, Level, SharedMachine, SharedZone, ZoneUnknown, Quarantine, StopWaits, Slow, Overload, StreamStopped,
		HotPartition, LargePartition, FewPartitions, BalancePaused, MovesOutrun, ReadOnly, SettingsUnsure, DiskBound,
		LossHeld, MovesHeld, PlainConnections, Capacity, OpenAccess}
)

// Kinds returns all kinds of this release.
func Kinds() []Kind { return slices.Concat(degradingKinds, warningKinds) }

// Degrades reports whether a cluster with such a concern is not healthy.
func (k Kind) Degrades() bool { return slices.Contains(degradingKinds, k) }

// New returns a concern. Its reason continues a sentence that begins with the member: "has 90 MiB of disk space left".
func New(kind Kind, remedy, reason string, args ...any) *kringv1.Concern {
	return &kringv1.Concern{Kind: string(kind), Degrades: kind.Degrades(), Reason: fmt.Sprintf(reason, args...), Remedy: remedy}
}

// Source returns the present concerns of a member, each made by New. It is called for every heartbeat, so it must be quick.
type Source func() []*kringv1.Concern

// Get calls s, unless it is nil.
func (s Source) Get() []*kringv1.Concern {
	if s == nil {
		return nil
	}
	return s()
}
