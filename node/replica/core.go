package replica

import (
	"errors"
	"fmt"

	"github.com/kringdb/kring/node/entry"
	"github.com/kringdb/kring/node/txn"
	"github.com/kringdb/kring/ring"
)

// ErrTrimmed is wrapped by the error of Disk.Entries if the log no longer holds the requested entry.
var ErrTrimmed = errors.New("the log no longer holds the entry")

// Disk is the part of its node's store that the core reads.
type Disk interface {
	// State returns the applied state of a key, with its value only if withValue is set.
	State(p ring.PartitionID, key []byte, withValue bool) (State, error)
	// Kept returns the answer that the applied state holds for an idempotency key; false if there is none.
	Kept(p ring.PartitionID, idempotencyKey []byte) (Kept, bool, error)
	// Entries returns the encoded entries from..to of a partition's log: at least one, and as many as fit into
	// maxBytes. If the log no longer holds entry from, the error wraps ErrTrimmed.
	Entries(p ring.PartitionID, from, to uint64, maxBytes int) ([][]byte, error)
	// Pending returns the locks and decisions in the applied state of a partition, in the order of their slots.
	Pending(p ring.PartitionID) ([]*entry.Entry, error)
	// Full reports whether the disk is nearly full. It must be quick.
	Full() bool
}

// Core is the state machine. It is not safe for concurrent use.
type Core struct {
	Out Output

	cfg        Config
	disk       Disk
	now        Time
	clock      func(Time) uint64 // see New
	partitions map[ring.PartitionID]*partition
	all        []*partition // in the order of their first appearance; loops use it, so that replays are exact
	peers      map[ring.Replica]*peer
	order      []*peer // the same for peers, without those that dropIdlePeers has removed

	transactions *txn.Machine
	router       router

	loader loader

	heldCount int // requests in partition.held, of all partitions
	tailBytes int // bytes of the entries in memory, of all partitions

	ids         requestIDs
	expirySwept int // index in all of the partition that ExpiryDue checked last

	position uint64 // number of records output so far
	synced   uint64
	marks    fifo[mark]
	moved    Time // when synced last rose, or when the first record after it was output
	gaveAway Time // value of moved when this disk was last found to hang

	leaving       bool // see Leave
	leavingAtOnce int  // partitions to hand over at a time; 0: not determined yet
	handedOver    bool // while leaving: there is no handover left to wait for
	lastTick      Time
	awake         Time // since when this node has run without a pause; during a pause it sees no answers

	standings ring.Table  // see Standings; it has no partitions
	own       ring.Member // this node in standings
	ownDelay  ownDelay

	applies  []*partition // have committed entries that TakeApplies has not returned yet
	applyLog logReader    // for those that are not in memory
	active   []*partition // have waiting requests or other work for each tick; see isActive
}

// New returns a Core with the state that the disk had at start. Keys expire by clock, which returns the Unix
// milliseconds at a Time. An expiry cannot be undone, so clock must not follow the wall clock of a single node. It may
// step.
func New(cfg Config, disk Disk, clock func(Time) uint64, recovered []entry.Recovered, now Time) (*Core, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	c := &Core{
		cfg: cfg, disk: disk, clock: clock, now: now, awake: now, lastTick: now,
		partitions: make(map[ring.PartitionID]*partition),
		peers:      make(map[ring.Replica]*peer),
		ids:        newRequestIDs(&cfg),
	}
	c.router = router{self: cfg.Self, node: c, routes: make(map[ring.PartitionID]route)}
	c.loader = loader{disk: disk, out: &c.Out, deferred: cfg.DefersReads}
	c.transactions = txn.New(transactionHost{c})
	for i := range recovered {
		p, err := c.load(&recovered[i])
		if err != nil {
			return nil, err
		}
		c.add(p)
		if err := c.ids.load(now, disk, p, &recovered[i]); err != nil {
			return nil, err
		}
	}
	return c, nil
}

// load builds a partition from its state on disk. The partition grants no lease and serves no request until a
// configuration arrives. recover assumes that the replica granted a lease just before it stopped (rule 13).
func (c *Core) load(r *entry.Recovered) (*partition, error) {
	p := newPartition(r.Partition)
	p.restarted = true
	p.applied, p.queued, p.committed = r.Applied, r.Applied, r.Applied
	p.last, p.durable = r.Last, r.Last
	p.tailBase = r.Last
	p.epochs = append([]entry.EpochStart(nil), r.Epochs...)
	if r.TrimEpoch != 0 {
		p.epochs = append([]entry.EpochStart{{Epoch: r.TrimEpoch, First: r.Trim}}, p.epochs...)
	}
	p.grantUntil = c.now.add(c.cfg.grant())
	if err := c.loadHybrid(p, r); err != nil {
		return nil, err
	}
	if len(r.Configuration) > 0 {
		config, err := entry.DecodeConfiguration(r.Configuration)
		if err != nil {
			return nil, fmt.Errorf("replica: partition %d: promised configuration: %w", r.Partition, err)
		}
		p.config = config
	}
	p.config.ID, p.config.Epoch = r.Partition, r.Promised
	return p, nil
}

// loadHybrid sets p.hybrid at least to the newest entry's hybrid time. Hybrid time never falls along a log, but the
// clock may have stepped back since.
func (c *Core) loadHybrid(p *partition, r *entry.Recovered) error {
	p.hybrid = r.HybridTime // covers entries that the log may no longer hold
	if r.Last == r.Trim {
		return nil // the log is empty
	}
	last, err := readRequests(c.disk, r.Partition, r.Last, r.Last)
	if err != nil {
		return err
	}
	p.hybrid = max(p.hybrid, last[0].HybridTime)
	return nil
}

// Step processes one event and leaves the results in c.Out. now must not be lower than in an earlier call.
func (c *Core) Step(now Time, ev Event) {
	if now > c.now {
		c.now = now
	}
	switch ev := ev.(type) {
	case *Read:
		if ev.Near {
			c.readNear(ev)
		} else {
			c.read(ev)
		}
	case *Propose:
		c.propose(ev)
	case *Received:
		c.received(ev)
	case *Synced:
		c.syncedTo(ev.Position)
	case *Applied:
		c.appliedBatch(ev.Batch)
	case *Load:
		ev.done()
	case *Tick:
		c.tick()
	case *Configure:
		if ev.MinInSync > 0 {
			c.cfg.MinInSync, c.cfg.Replicas = ev.MinInSync, ev.Replicas
		}
		for _, r := range ev.Retired {
			c.peer(r).retired = true
		}
		for i := range ev.Partitions {
			c.configure(&ev.Partitions[i])
		}
		if c.leaving {
			c.leaveNext()
		}
	case *PeerUp:
		c.peerUp(ev)
	case *PeerDown:
		c.peerDown(ev)
	case *Transit:
		c.peer(ev.Peer).transit = *ev
	case *Expire:
		c.expireKeys(ev)
	case *Release:
		c.release(ev)
	case *Leave:
		c.leave()
	case *Standings:
		c.takeStandings(ev)
	case *Sideline:
		c.sideline(ev)
	case *Installing:
		c.installing(ev)
	case *Installed:
		c.installed(ev)
	case *InstallFailed:
		c.installFailed(ev)
	case *Drop:
		c.drop(ev)
	case *Pause:
		c.transactions.Pause(txn.Time(ev.Until))
	default:
		panic(fmt.Sprintf("replica: unknown event %T", ev))
	}
	c.router.deliverLocal()
}

func (c *Core) partition(id ring.PartitionID) *partition {
	p := c.partitions[id]
	if p == nil {
		p = newPartition(id)
		p.grantUntil = c.now // a store without any data of p has granted no lease
		c.add(p)
	}
	return p
}

func (c *Core) add(p *partition) {
	c.partitions[p.id] = p
	c.all = append(c.all, p)
}

// tickAt requests a Tick at the given time or earlier.
func (c *Core) tickAt(at Time) {
	if c.Out.TickAt == 0 || at < c.Out.TickAt {
		c.Out.TickAt = at
	}
}

// tick checks only peers and active partitions, so an idle partition costs nothing.
func (c *Core) tick() {
	if c.now-c.lastTick > Time(c.cfg.BeaconEvery) {
		c.awake = c.now // this node was paused, so the silence of its peers proves nothing
	}
	c.lastTick = c.now
	c.dropIdlePeers()
	for _, q := range c.order {
		c.beaconIfDue(q)
		c.requestNearIfDue(q)
		c.noticeSilence(q)
	}
	c.lookAtDisks()
	if c.leaving {
		c.leaveNext()
	} else if c.own.Aside() {
		c.stepAside()
	}
	keep := c.active[:0]
	for _, p := range c.active {
		c.expire(p)
		c.expireHeld(p)
		c.dropNearHolders(p)
		if p.isPrimary() {
			c.compareEnds(p)
			c.openIfReady(p)
			c.resend(p)
		}
		c.reopen(p)
		c.wish(p)
		p.inActive = c.isActive(p)
		if p.inActive {
			keep = append(keep, p)
		} else {
			p.tail.release()
		}
	}
	clear(c.active[len(keep):])
	c.active = keep
	c.ids.sweep(c.now, c.all)
	c.transactions.Tick()
}
