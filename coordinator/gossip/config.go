package gossip

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"time"

	"github.com/hashicorp/memberlist"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// Role is the kind of process: coordinator, node or gateway.
type Role uint8

// The roles.
const (
	RoleCoordinator Role = 1
	RoleNode        Role = 2
	RoleGateway     Role = 3
)

func (r Role) String() string {
	switch r {
	case RoleCoordinator:
		return "coordinator"
	case RoleNode:
		return "node"
	case RoleGateway:
		return "gateway"
	}
	return "unknown"
}

// Disk is the state of a coordinator's data directory.
type Disk uint8

// The states of a coordinator's data directory.
const (
	DiskUnknown Disk = Disk(kringv1.GossipDisk_GOSSIP_DISK_UNSPECIFIED) // not opened yet
	DiskFresh   Disk = Disk(kringv1.GossipDisk_GOSSIP_DISK_FRESH)       // no decision was ever stored on it
	DiskUsed    Disk = Disk(kringv1.GossipDisk_GOSSIP_DISK_USED)        // it holds a cluster member's state
	// DiskCatchingUp: it was empty at first and still lacks some of the cluster's decisions.
	DiskCatchingUp Disk = Disk(kringv1.GossipDisk_GOSSIP_DISK_CATCHING_UP)
)

// Stop is the state of a member that delays its stop until the cluster can spare it.
type Stop uint8

// The states of a stop.
const (
	StopNone    Stop = Stop(kringv1.GossipStop_GOSSIP_STOP_UNSPECIFIED) // it has received no signal
	StopWaiting Stop = Stop(kringv1.GossipStop_GOSSIP_STOP_WAITING)     // it serves until the cluster can spare it
	StopBegun   Stop = Stop(kringv1.GossipStop_GOSSIP_STOP_BEGUN)       // it has ended its wait
)

const (
	maxVersionRunes = 32  // a longer version is cut, because the metadata has little room
	maxNameBytes    = 128 // limit for an ID and for the cluster's name
)

// A failover does not wait for gossip, because the other nodes report a silent one sooner. So probes can be patient: a
// saturated node answers after over 100 ms, and each probe that it misses costs it further probes and a refutation.
const (
	probeInterval              = 400 * time.Millisecond
	probeTimeout               = 200 * time.Millisecond
	gossipInterval             = 100 * time.Millisecond
	suspicionMult              = 4
	suspicionMaxMult           = 3
	streamTimeout              = 2 * time.Second        // limits one state exchange over TCP
	rejoinInterval             = 5 * time.Second        // interval between calls to configured addresses that no live member has
	minRejoinInterval          = 500 * time.Millisecond // the same interval while no coordinator is alive; see rejoinPause
	rejoinIntervalPerMember    = 20 * time.Millisecond
	discoveryIntervalPerMember = 100 * time.Millisecond // all members together run ten rounds a second
	joinWarningInterval        = 10 * time.Second
	lookupTimeout              = 2 * time.Second // a name may appear while a name server still looks elsewhere for it
	maxConcurrentJoins         = 16
	minJoinBackoff             = 100 * time.Millisecond
	maxJoinBackoff             = 2 * time.Second
	maxQueryBackoff            = time.Second
	maxRememberedDead          = 1024 // dead boots
	broadcastQueueTick         = time.Second
)

const (
	// retransmitMult sets how often a member sends each update: this number times the number of digits of the member
	// count, each time to random members. With memberlist's default of 4, one update in eight missed one of nine
	// members. More copies do not delay newer updates, which are sent first.
	retransmitMult = 10
	// exchangeInterval is how often a member exchanges its full state with a random other member. Above 32 members the
	// interval grows. The exchange delivers updates that a member missed.
	exchangeInterval = 10 * time.Second
)

// Config holds the settings of a Gossip.
type Config struct {
	ClusterName string // label of every packet: other clusters' members stay invisible; 1 to 128 bytes
	ClusterID   string // the cluster that this process belongs to; empty: none yet, see SetCluster
	ID          string // unique within the role, such as "c1"; 1 to 128 bytes, no '/'
	Role        Role   // required
	Boot        uint64 // boot count of the data directory, for operators; 0: none
	BindAddr    string // "IP:PORT", UDP and TCP; port 0 picks one
	// AdvertiseAddr is the "IP:PORT" or "HOST:PORT" at which others reach BindAddr. Run resolves a name again regularly, and
	// announces its new address. Empty: BindAddr.
	AdvertiseAddr string
	// GRPCAddress is the "IP:PORT" or "HOST:PORT" of this process's gRPC service. Coordinators must set it, because
	// other members find them by it.
	GRPCAddress string
	RaftAddress string   // "IP:PORT" or "HOST:PORT" of the raft service; coordinators must set it
	Join        []string // "IP:PORT" or "HOST:PORT" of members to contact; this process skips its own address
	Remember    string   // file that keeps other members' addresses across restarts; empty: none
	SecretKey   []byte   // 16, 24 or 32 bytes encrypt gossip (AES-GCM); empty: no encryption
	// Keys encrypt gossip, instead of SecretKey: this process encrypts with the first, and accepts all. With AcceptPlain,
	// it also accepts plain messages, and with SendPlain it sends such.
	Keys                   [][]byte
	AcceptPlain, SendPlain bool
	Identity               uint64 // digest of the member's identity file; 0: it has none
	Version                string // of the program, for operators
	Logger                 *slog.Logger

	resolver func(ctx context.Context, address string) ([]string, error) // nil: the system's; tests replace it
}

// Validate returns an error that names each invalid setting and says what to write instead.
func (c *Config) Validate() error {
	var errs []error
	bad := func(format string, args ...any) { errs = append(errs, fmt.Errorf("gossip: "+format, args...)) }
	if len(c.ClusterName) == 0 || len(c.ClusterName) > maxNameBytes {
		bad("the cluster's name has %d bytes: write 1 to %d", len(c.ClusterName), maxNameBytes)
	}
	if err := validID(c.ID); err != nil {
		bad("%w", err)
	}
	if c.Role < RoleCoordinator || c.Role > RoleGateway {
		bad("role %d is none: write coordinator, node or gateway", c.Role)
	}
	bind, err := parseBind(c.BindAddr)
	if err != nil {
		bad("%w", err)
	}
	switch {
	case c.AdvertiseAddr != "":
		if host, port, err := net.SplitHostPort(c.AdvertiseAddr); err != nil || host == "" || port == "" {
			bad("advertise address %q: write IP:PORT or HOST:PORT", c.AdvertiseAddr)
		}
	case err == nil && bind.Addr().IsUnspecified():
		bad("bind address %s names every interface: write the address others reach it at as the advertise address", bind)
	}
	if c.Role == RoleCoordinator && (c.GRPCAddress == "" || c.RaftAddress == "") {
		bad("a coordinator tells its gRPC and raft addresses to others: set both")
	}
	for _, a := range c.Join {
		if host, port, err := net.SplitHostPort(a); err != nil || host == "" || port == "" {
			bad("join address %q: write IP:PORT or HOST:PORT", a)
		}
	}
	for _, key := range append([][]byte{c.SecretKey}, c.Keys...) {
		switch len(key) {
		case 0, 16, 24, 32:
		default:
			bad("a secret key has %d bytes: write 16, 24 or 32, or none", len(key))
		}
	}
	return errors.Join(errs...)
}

func validID(id string) error {
	if len(id) == 0 || len(id) > maxNameBytes {
		return fmt.Errorf("id %q has %d bytes: write 1 to %d", id, len(id), maxNameBytes)
	}
	for i := range len(id) {
		if c := id[i]; c <= ' ' || c == '/' || c == 0x7f {
			return fmt.Errorf("id %q: leave out spaces, control characters and '/'", id)
		}
	}
	return nil
}

// parseBind accepts only IPs without a zone. For anything else, such as a host name or fe80::1%eth0, memberlist binds
// every interface.
func parseBind(s string) (netip.AddrPort, error) {
	a, err := netip.ParseAddrPort(s)
	if err != nil {
		return a, fmt.Errorf("bind address %q: write IP:PORT, such as 127.0.0.1:7946 (a host name will not do)", s)
	}
	if net.ParseIP(a.Addr().String()) == nil {
		return a, fmt.Errorf("bind address %q: write the IP without a zone", s)
	}
	return a, nil
}

// memberlistConfig returns memberlist's configuration without the delegates. c must be valid.
func (c *Config) memberlistConfig(name string, advertise netip.AddrPort, logger *slog.Logger) *memberlist.Config {
	m := memberlist.DefaultLANConfig()
	m.Name = name
	m.Label = c.ClusterName
	m.SecretKey = c.SecretKey
	m.GossipVerifyIncoming, m.GossipVerifyOutgoing = !c.AcceptPlain, !c.SendPlain
	bind := netip.MustParseAddrPort(c.BindAddr)
	m.BindAddr, m.BindPort = bind.Addr().String(), int(bind.Port())
	// Set both parts even if they equal the bound address: otherwise memberlist guesses a private address.
	m.AdvertiseAddr, m.AdvertisePort = advertise.Addr().String(), int(advertise.Port())
	m.ProbeInterval = probeInterval
	m.ProbeTimeout = probeTimeout
	m.GossipInterval = gossipInterval
	m.RetransmitMult = retransmitMult
	m.PushPullInterval = exchangeInterval
	m.SuspicionMult = suspicionMult
	m.SuspicionMaxTimeoutMult = suspicionMaxMult
	m.TCPTimeout = streamTimeout
	m.QueueCheckInterval = broadcastQueueTick
	m.EnableCompression = false // it allocates 64 KiB for each packet
	m.LogOutput = memberlistLogWriter{logger}
	return m
}
