package gossip

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"
	"google.golang.org/protobuf/proto"

	"github.com/kringdb/kring/internal/backoff"
	"github.com/kringdb/kring/internal/phase"
	"github.com/kringdb/kring/internal/system"
	"github.com/kringdb/kring/internal/wallclock"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// Gossip is this process's membership in the gossip cluster.
type Gossip struct {
	config  Config
	logger  *slog.Logger
	view    *view
	phase   phase.Phase
	keyring *memberlist.Keyring // nil: gossip is not encrypted
	// list, bootID and address change together, in open. address is read once there: every update changes the result of
	// LocalNode under memberlist's lock.
	list              atomic.Pointer[memberlist.Memberlist]
	bootID            atomic.Uint64
	address           atomic.Pointer[string]
	events            *eventForwarder // forwards the events of list; guarded by announceLock after New
	joined            atomic.Bool
	joinReplies       joinReplies
	previousAddresses []string // addresses from an earlier run
	// Config.Remember is being written; only the goroutine that set it uses savedAddressText.
	savingAddresses  atomic.Bool
	savedAddressText string
	savedMembers     []Member                          // the members that saveAddresses has chosen; only Run uses it
	isRemoved        atomic.Pointer[func(Member) bool] // see SetRemoved

	// announceLock has one slot. Whatever changes meta or list holds it, also while memberlist waits for the network.
	// Readers never need it.
	announceLock chan struct{}
	meta         *kringv1.GossipMeta
	closed       atomic.Bool

	mu        sync.Mutex
	clusterID string // ID of this process's cluster; empty: it belongs to none yet

	seedsMu   sync.Mutex
	lastSeeds []string // the last non-empty result of Seeds
}

// New binds the sockets and starts gossip. Run contacts the other members. The caller must call Close or Leave.
func New(config Config) (*Gossip, error) {
	if err := config.Validate(); err != nil {
		return nil, err
	}
	if config.Logger == nil {
		config.Logger = slog.New(slog.DiscardHandler)
	}
	var boot [8]byte
	if _, err := rand.Read(boot[:]); err != nil {
		return nil, fmt.Errorf("gossip: boot id: %w", err)
	}
	meta := &kringv1.GossipMeta{
		Id: config.ID, Role: kringv1.GossipRole(config.Role),
		BootId: binary.BigEndian.Uint64(boot[:]), BootCount: config.Boot, StartedUnixMillis: wallclock.UnixNano(time.Now()) / int64(time.Millisecond),
		GrpcAddress: config.GRPCAddress, RaftAddress: config.RaftAddress, NewestLevel: ring.NewestLevel,
		Identity: config.Identity, Cluster: clusterDigest(config.ClusterID),
		Version: fmt.Sprintf("%.*s", maxVersionRunes, config.Version),
	}
	// Check the size with the largest values, so that no later change can exceed the limit.
	largest := proto.CloneOf(meta)
	largest.Disk, largest.FreshSeen, largest.Leaving = kringv1.GossipDisk_GOSSIP_DISK_CATCHING_UP, ^uint64(0), true
	largest.Cluster, largest.Stop = ^uint64(0), kringv1.GossipStop_GOSSIP_STOP_BEGUN
	if _, err := encodeMeta(largest); err != nil {
		return nil, err
	}
	encoded, err := encodeMeta(meta)
	if err != nil {
		return nil, err
	}
	g := &Gossip{config: config, logger: config.Logger, view: newView(config.Logger, encoded), meta: meta,
		clusterID: config.ClusterID, announceLock: make(chan struct{}, 1)}
	g.view.clusterDigest = meta.GetCluster()
	advertise, err := config.resolveAdvertiseAddress()
	if err != nil {
		return nil, err
	}
	if len(config.Keys) > 0 {
		if g.keyring, err = memberlist.NewKeyring(config.Keys, config.Keys[0]); err != nil {
			return nil, fmt.Errorf("gossip: keys: %w", err)
		}
	}
	if err := g.startMemberlist(advertise); err != nil {
		return nil, errors.Join(err, g.Close())
	}
	g.phase = phase.Now() // memberlist has just started its tickers
	g.config.pinBoundPort(g.Addr())
	g.previousAddresses, g.joinReplies.replies = g.loadAddresses(), map[string]map[string]clusterReply{}
	return g, nil
}

// simulatedMachine is what gossip needs of a system.Machine.
type simulatedMachine interface {
	Gossip(address string) (memberlist.Transport, error)
}

// startMemberlist binds the sockets and announces this process with g.meta at this address.
func (g *Gossip) startMemberlist(advertise netip.AddrPort) error {
	mc := g.config.memberlistConfig(memberName(g.config.Role, g.config.ID, g.meta.GetBootId()), advertise, g.logger)
	g.events = &eventForwarder{view: g.view}
	mc.Delegate, mc.Events, mc.Alive, mc.Keyring = g.view, g.events, g.view, g.keyring
	if m := system.Simulated(); m != nil {
		var err error
		if mc.Transport, err = m.(simulatedMachine).Gossip(g.config.BindAddr); err != nil {
			return fmt.Errorf("gossip: listen at %s: %w", g.config.BindAddr, err)
		}
	}
	list, err := memberlist.Create(mc)
	if err != nil {
		return fmt.Errorf("gossip: listen at %s: %w", g.config.BindAddr, err)
	}
	g.list.Store(list)
	g.bootID.Store(g.meta.GetBootId())
	self := list.LocalNode()
	address := net.JoinHostPort(self.Addr.String(), strconv.Itoa(int(self.Port)))
	g.address.Store(&address)
	return nil
}

// Phase returns the phase of gossip's timers. They are a member's most frequent ones, so its other timers follow them.
func (g *Gossip) Phase() phase.Phase { return g.phase }

// ClusterName returns the cluster's name, which is also the gossip label.
func (g *Gossip) ClusterName() string { return g.config.ClusterName }

// ID returns this process's ID. A process of another role may have the same ID.
func (g *Gossip) ID() string { return g.config.ID }

// BootID returns this process's random boot ID. It changes when the process announces another address.
func (g *Gossip) BootID() uint64 { return g.bootID.Load() }

// Addr returns the "IP:PORT" at which others reach this process's gossip.
func (g *Gossip) Addr() string { return *g.address.Load() }

// Members returns all known processes, including this one, sorted by ID: one Member for each role and ID. Dead members
// stay in the list until their number exceeds a limit.
func (g *Gossip) Members() []Member { return g.view.members() }

// Member returns the member with this role and ID.
func (g *Gossip) Member(role Role, id string) (Member, bool) {
	return g.view.member(memberKey{role, id})
}

// Subscribe reports every later change of Members. The caller must close the subscription.
func (g *Gossip) Subscribe() *Subscription { return g.view.subscribe() }

// Joined reports whether this process has reached another one, or has none to reach because Join names no other
// address.
func (g *Gossip) Joined() bool { return g.joined.Load() || len(g.otherJoinAddresses()) == 0 }

// hasFoundCluster reports whether this process has reached another one, and knows which cluster to join.
func (g *Gossip) hasFoundCluster() bool {
	_, decided := g.seedCandidates()
	return decided && g.Joined()
}

// Seeds returns the gRPC addresses of the coordinators. Live ones come first. The others follow, since gossip may be
// wrong about them. If no coordinator is known, Seeds returns its last non-empty result. If this process has no cluster
// yet, Seeds returns those of the cluster that answers at the most addresses in Join, and none while that is open.
func (g *Gossip) Seeds() []string {
	members, decided := g.seedCandidates()
	if !decided {
		return nil
	}
	var alive, silent []string
	for _, m := range members {
		switch {
		case m.Role != RoleCoordinator || m.GRPCAddress == "":
		case m.Alive && !m.Leaving:
			alive = append(alive, m.GRPCAddress)
		default:
			silent = append(silent, m.GRPCAddress)
		}
	}
	seeds := append(alive, silent...)
	g.seedsMu.Lock()
	defer g.seedsMu.Unlock()
	if len(seeds) == 0 {
		return append([]string(nil), g.lastSeeds...)
	}
	g.lastSeeds = append(g.lastSeeds[:0], seeds...)
	return seeds
}

// SetDisk publishes the state of a coordinator's data directory.
func (g *Gossip) SetDisk(d Disk) error {
	return g.updateMeta(func(m *kringv1.GossipMeta) { m.Disk = kringv1.GossipDisk(d) })
}

// SetStop publishes the state of this process's stop.
func (g *Gossip) SetStop(s Stop) error {
	return g.updateMeta(func(m *kringv1.GossipMeta) { m.Stop = kringv1.GossipStop(s) })
}

// SetFreshSeen publishes a digest of the fresh coordinators that this one sees.
func (g *Gossip) SetFreshSeen(digest uint64) error {
	return g.updateMeta(func(m *kringv1.GossipMeta) { m.FreshSeen = digest })
}

// SetFounding publishes the settings with which this coordinator would form a cluster.
func (g *Gossip) SetFounding(values string) error {
	return g.updateMeta(func(m *kringv1.GossipMeta) { m.Founding = values })
}

// SetCluster says that this process now belongs to the cluster with this ID. From then on it ignores the members of
// other clusters. A process never changes its cluster: a second ID is an error.
func (g *Gossip) SetCluster(id string) error {
	if err := g.view.setCluster(clusterDigest(id)); err != nil {
		return fmt.Errorf("gossip: cluster %s: %w", id, err)
	}
	g.mu.Lock()
	g.clusterID = id
	g.mu.Unlock()
	return g.updateMeta(func(m *kringv1.GossipMeta) { m.Cluster = clusterDigest(id) })
}

// ClusterID returns the ID of the cluster that this process belongs to; empty if it belongs to none yet.
func (g *Gossip) ClusterID() string {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.clusterID
}

// SetBoot publishes the boot count of a node's data directory, if it was unknown at New.
func (g *Gossip) SetBoot(boot uint64) error {
	return g.updateMeta(func(m *kringv1.GossipMeta) { m.BootCount = boot })
}

// SetKeys replaces the keys of encrypted gossip. This process encrypts with the first, and accepts all. identity is
// published; see Config.
func (g *Gossip) SetKeys(keys [][]byte, identity uint64) error {
	if g.keyring == nil || len(keys) == 0 {
		return errors.New("gossip: it was started without keys")
	}
	for _, key := range keys {
		if err := g.keyring.AddKey(key); err != nil {
			return fmt.Errorf("gossip: key: %w", err)
		}
	}
	if err := g.keyring.UseKey(keys[0]); err != nil {
		return fmt.Errorf("gossip: key: %w", err)
	}
	for _, old := range g.keyring.GetKeys() {
		if !slices.ContainsFunc(keys, func(key []byte) bool { return bytes.Equal(key, old) }) {
			if err := g.keyring.RemoveKey(old); err != nil {
				return fmt.Errorf("gossip: key: %w", err)
			}
		}
	}
	return g.updateMeta(func(m *kringv1.GossipMeta) { m.Identity = identity })
}

// lockAnnouncements acquires announceLock.
func (g *Gossip) lockAnnouncements() (release func()) {
	g.announceLock <- struct{}{}
	return func() { <-g.announceLock }
}

// updateMeta changes the metadata and queues it for gossip, unless the Gossip is closed. It returns before the update is
// sent: memberlist sends it in the background, within about gossipInterval.
func (g *Gossip) updateMeta(change func(*kringv1.GossipMeta)) error {
	defer g.lockAnnouncements()()
	if g.closed.Load() {
		return nil
	}
	next := proto.CloneOf(g.meta)
	change(next)
	if proto.Equal(next, g.meta) {
		return nil
	}
	encoded, err := encodeMeta(next)
	if err != nil {
		return err
	}
	g.meta = next
	g.view.setMeta(encoded)
	// UpdateNode queues the update before it starts to wait, so ignore its timeout. The caller could not act on how
	// long sending takes.
	if err := g.list.Load().UpdateNode(time.Nanosecond); err != nil {
		g.logger.Debug("gossip: update queued", "reason", err)
	}
	return nil
}

// Leave announces a clean stop, waits up to timeout until the announcement is sent, and closes the Gossip. Other
// members then see this one as dead and Leaving at once.
func (g *Gossip) Leave(timeout time.Duration) error {
	defer g.lockAnnouncements()()
	if g.closed.Load() {
		return nil
	}
	next := proto.CloneOf(g.meta)
	next.Leaving = true
	encoded, err := encodeMeta(next)
	if err != nil {
		return errors.Join(err, g.shutDown())
	}
	g.meta = next
	g.view.setMeta(encoded)
	err = g.list.Load().UpdateNode(max(timeout/2, time.Nanosecond))
	if lerr := g.list.Load().Leave(max(timeout/2, time.Nanosecond)); lerr != nil {
		err = errors.Join(err, lerr)
	}
	if err != nil {
		err = fmt.Errorf("gossip: leave: %w", err)
	}
	return errors.Join(err, g.shutDown())
}

// Close stops without an announcement, so other members detect a death. Close may be called several times, and after
// Leave.
func (g *Gossip) Close() error {
	defer g.lockAnnouncements()()
	return g.shutDown()
}

func (g *Gossip) shutDown() error {
	if g.closed.Swap(true) {
		return nil
	}
	if list := g.list.Load(); list != nil {
		if err := list.Shutdown(); err != nil {
			return fmt.Errorf("gossip: close: %w", err)
		}
	}
	return nil
}

// otherJoinAddresses returns the addresses in Join without this process's own.
func (g *Gossip) otherJoinAddresses() []string {
	self := g.Addr()
	var out []string
	for _, a := range g.config.Join {
		if a != self && a != g.config.BindAddr && a != g.config.AdvertiseAddr {
			out = append(out, a)
		}
	}
	return out
}

// Run contacts the addresses in Join until another member is alive. After that it keeps contacting those that no live
// member has, so that a cluster heals after a network partition. Run returns nil when ctx ends. It does not close the
// Gossip.
func (g *Gossip) Run(ctx context.Context) error {
	var background sync.WaitGroup
	defer background.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	failed := make(chan error, 1)
	background.Go(func() { g.runDuplicateProbes(ctx) })
	background.Go(func() { g.pollJoinAddresses(ctx) })
	background.Go(func() { g.runDiscovery(ctx) })
	background.Go(func() {
		if err := g.watchAdvertisedName(ctx); err != nil {
			failed <- err
		}
	})
	retry := backoff.Backoff{Base: minJoinBackoff, Max: maxJoinBackoff}
	changes := g.Subscribe()
	defer changes.Close()
	lastWarning := time.Now()
	for {
		if alone := time.Since(lastWarning); alone > joinWarningInterval && !g.hasFoundCluster() {
			g.logger.Warn("no member of this cluster answers at the addresses in --join: check them, --cluster-name, and --identity, "+
				"without which an encrypted cluster stays silent", "join", g.otherJoinAddresses(), "cluster_name", g.config.ClusterName)
			lastWarning = time.Now()
		}
		wait := rejoinInterval
		if !g.joinMissingAddresses(ctx) {
			wait = retry.NextWithoutJitter()
		} else {
			retry.Reset()
		}
		for timer := time.After(wait); timer != nil; {
			g.saveAddresses()
			if pause := rejoinPause(g.Members()); pause < wait {
				timer, wait = time.After(pause), pause
			}
			select {
			case <-ctx.Done():
				return nil
			case err := <-failed:
				return err
			case <-changes.C:
			case <-timer:
				timer = nil
			}
		}
	}
}

// rejoinPause returns the pause between calls to configured addresses. It is short while no coordinator is alive: one that
// has lost its disk learns of its cluster only from these calls. In a large cluster, the pause stays long, so that the
// calls do not flood a coordinator that returns.
func rejoinPause(members []Member) time.Duration {
	if slices.ContainsFunc(members, isLiveCoordinator) {
		return rejoinInterval
	}
	return min(max(minRejoinInterval, time.Duration(len(members))*rejoinIntervalPerMember), rejoinInterval)
}

// joinMissingAddresses contacts the configured addresses that no live member has. If no other process is alive, it also contacts
// the addresses from an earlier run. It contacts them at the same time: after a restart of all members with new addresses,
// most lead nowhere, and each takes seconds. It reports whether another process is alive or no address is missing.
func (g *Gossip) joinMissingAddresses(ctx context.Context) bool {
	missing := g.otherJoinAddresses()
	configured := len(missing)
	if !g.othersAlive() {
		missing = append(missing, g.previousAddresses...)
	}
	if len(missing) == 0 {
		return true
	}
	var calls sync.WaitGroup
	slots := make(chan struct{}, maxConcurrentJoins)
	for i, address := range missing {
		slots <- struct{}{}
		calls.Go(func() {
			defer func() { <-slots }()
			if i < configured {
				g.resolveAndJoin(ctx, address)
			} else if ctx.Err() == nil {
				g.rejoin(address, 0)
			}
		})
	}
	calls.Wait()
	return g.othersAlive()
}

// resolveAndJoin contacts one address, unless a live member or another cluster has it.
func (g *Gossip) resolveAndJoin(ctx context.Context, address string) {
	if ctx.Err() != nil {
		return
	}
	found, err := g.config.lookup(ctx, address)
	if err != nil {
		if ctx.Err() == nil {
			g.logger.Info("gossip: join address not resolved", "address", address, "error", err)
		}
		return
	}
	for _, ip := range found {
		if ip != g.Addr() && !g.hasLiveMemberAt(ip) && !g.view.isForeignAddress(ip) && ctx.Err() == nil {
			g.join(ip)
		}
	}
}

func (g *Gossip) join(address string) {
	if g.closed.Load() {
		return
	}
	if _, err := g.list.Load().Join([]string{address}); err != nil {
		g.logger.Debug("gossip: no answer", "address", address, "error", err)
		return
	}
	if !g.joined.Swap(true) {
		g.logger.Info("gossip: joined", "through", address)
	}
}

func (g *Gossip) hasLiveMemberAt(address string) bool {
	for _, m := range g.Members() {
		if m.Alive && m.Address == address {
			return true
		}
	}
	return false
}

func (g *Gossip) othersAlive() bool {
	for _, m := range g.Members() {
		if m.Alive && (m.ID != g.config.ID || m.Role != g.config.Role) {
			g.joined.Store(true)
			return true
		}
	}
	return false
}
