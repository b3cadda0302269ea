package replica

import (
	"errors"
	"fmt"

	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/node/internal/txn"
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

	cfg           Config
	disk          Disk
	now           Time
	clock         func(Time) uint64 // see New
	partitions    map[ring.PartitionID]*partition
	partitionList []*partition // ordered by their first appearance; loops use it, so that replays are exact
	peers         map[ring.Replica]*peer
	peerList      []*peer // the same for peers, without those that dropIdlePeers has removed

	transactions *txn.Machine
	router       router

	loader loader

	deferredCount int // requests in partition.deferred, of all partitions
	tailBytes     int // bytes of the entries in memory, of all partitions

	requestIDs   requestIDs
	expiryCursor int // index in partitionList of the partition that ExpiryDue checked last

	emittedPosition    uint64 // number of records output so far
	syncedPosition     uint64
	syncMarks          fifo[syncMark]
	syncProgressAt     Time // when syncedPosition last rose, or when the first record after it was output
	handledDiskStallAt Time // value of syncProgressAt when this disk was last found to hang

	leaving                bool // see Leave
	maxConcurrentHandovers int  // partitions to hand over at a time; 0: not determined yet
	handoversDone          bool // while leaving: there is no handover left to wait for
	lastTick               Time
	awakeSince             Time // the end of this node's last pause; during a pause it sees no answers

	standings    ring.Table  // see Standings; it has no partitions
	selfStanding ring.Member // this node in standings
	syncDelay    syncDelay

	applyQueue       []*partition // partitions that have committed entries that TakeApplies has not returned yet
	applyLogReader   logReader    // reads the entries that are not in memory
	activePartitions []*partition // partitions that have waiting requests or other work for each tick; see isActive
}

// New returns a Core with the state that the disk had at start. Keys expire by clock, which returns the Unix
// milliseconds at a Time. An expiry cannot be undone, so clock must not follow the wall clock of a single node. It may
// step.
func New(cfg Config, disk Disk, clock func(Time) uint64, recovered []entry.Recovered, now Time) (*Core, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	c := &Core{
		cfg: cfg, disk: disk, clock: clock, now: now, awakeSince: now, lastTick: now,
		partitions: make(map[ring.PartitionID]*partition),
		peers:      make(map[ring.Replica]*peer),
		requestIDs: newRequestIDs(&cfg),
	}
	c.router = router{self: cfg.Self, core: c, routes: make(map[ring.PartitionID]route)}
	c.loader = loader{disk: disk, out: &c.Out, async: cfg.DefersReads}
	c.transactions = txn.New(transactionHost{c})
	for i := range recovered {
		p, err := c.recoverPartition(&recovered[i])
		if err != nil {
			return nil, err
		}
		c.addPartition(p)
		if err := c.requestIDs.recoverFromLog(now, disk, p, &recovered[i]); err != nil {
			return nil, err
		}
	}
	return c, nil
}

// recoverPartition builds a partition from its state on disk. The partition grants no lease and serves no request until a
// configuration arrives. recoverPartition assumes that the replica granted a lease just before it stopped (rule 13).
func (c *Core) recoverPartition(r *entry.Recovered) (*partition, error) {
	p := newPartition(r.Partition)
	p.restarted = true
	p.applied, p.applying, p.committed = r.Applied, r.Applied, r.Applied
	p.lastSeq, p.durableSeq = r.Last, r.Last
	p.tailBase = r.Last
	p.epochStarts = append([]entry.EpochStart(nil), r.Epochs...)
	if r.TrimEpoch != 0 {
		p.epochStarts = append([]entry.EpochStart{{Epoch: r.TrimEpoch, First: r.Trim}}, p.epochStarts...)
	}
	p.leaseGrantedUntil = c.now.add(c.cfg.leaseGrantDuration())
	if err := c.recoverHybridTime(p, r); err != nil {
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

// recoverHybridTime sets p.hybridTime at least to the newest entry's hybrid time. Hybrid time never falls along a log,
// but the clock may have stepped back since.
func (c *Core) recoverHybridTime(p *partition, r *entry.Recovered) error {
	p.hybridTime = r.HybridTime // covers entries that the log may no longer hold
	if r.Last == r.Trim {
		return nil // the log is empty
	}
	last, err := readRequests(c.disk, r.Partition, r.Last, r.Last)
	if err != nil {
		return err
	}
	p.hybridTime = max(p.hybridTime, last[0].HybridTime)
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
		c.receiveFrame(ev)
	case *Synced:
		c.handleSynced(ev.Position)
	case *Applied:
		c.handleApplied(ev.Batch)
	case *Load:
		ev.done()
	case *Tick:
		c.tick()
	case *Configure:
		if ev.MinInSync > 0 {
			c.cfg.MinInSync, c.cfg.Replicas = ev.MinInSync, ev.Replicas
		}
		for _, r := range ev.Retired {
			c.ensurePeer(r).retired = true
		}
		for i := range ev.Partitions {
			c.configure(&ev.Partitions[i])
		}
		if c.leaving {
			c.advanceLeave()
		}
	case *PeerUp:
		c.peerUp(ev)
	case *PeerDown:
		c.peerDown(ev)
	case *Transit:
		c.ensurePeer(ev.Peer).transit = *ev
	case *Expire:
		c.expireKeys(ev)
	case *Release:
		c.handleRelease(ev)
	case *Leave:
		c.startLeave()
	case *Standings:
		c.applyStandings(ev)
	case *Sideline:
		c.sideline(ev)
	case *Installing:
		c.handleInstalling(ev)
	case *Installed:
		c.handleInstalled(ev)
	case *InstallFailed:
		c.handleInstallFailed(ev)
	case *Drop:
		c.dropStrayCopy(ev)
	case *Pause:
		c.transactions.Pause(txn.Time(ev.Until))
	default:
		panic(fmt.Sprintf("replica: unknown event %T", ev))
	}
	c.router.deliverLocal()
}

func (c *Core) ensurePartition(id ring.PartitionID) *partition {
	p := c.partitions[id]
	if p == nil {
		p = newPartition(id)
		p.leaseGrantedUntil = c.now // a store without any data of p has granted no lease
		c.addPartition(p)
	}
	return p
}

func (c *Core) addPartition(p *partition) {
	c.partitions[p.id] = p
	c.partitionList = append(c.partitionList, p)
}

// requestTickAt requests a Tick at the given time or earlier.
func (c *Core) requestTickAt(at Time) {
	if c.Out.TickAt == 0 || at < c.Out.TickAt {
		c.Out.TickAt = at
	}
}

// tick checks only peers and active partitions, so an idle partition costs nothing.
func (c *Core) tick() {
	if c.now-c.lastTick > Time(c.cfg.BeaconEvery) {
		c.awakeSince = c.now // this node was paused, so the silence of its peers proves nothing
	}
	c.lastTick = c.now
	c.dropIdlePeers()
	for _, q := range c.peerList {
		c.beaconIfDue(q)
		c.maybeRequestNearLeases(q)
		c.detectSilence(q)
	}
	c.detectStuckDisks()
	if c.leaving {
		c.advanceLeave()
	} else if c.selfStanding.Aside() {
		c.handOverWhileSidelined()
	}
	keep := c.activePartitions[:0]
	for _, p := range c.activePartitions {
		c.timeOutRequests(p)
		c.expireDeferred(p)
		c.dropEndedNearLeases(p)
		if p.isPrimary() {
			c.compareLogEnds(p)
			c.openIfReady(p)
			c.resendUnacked(p)
		}
		c.maybeReopen(p)
		c.maybeRequestChange(p)
		p.inActiveList = c.isActive(p)
		if p.inActiveList {
			keep = append(keep, p)
		} else {
			p.tail.shrink()
		}
	}
	clear(c.activePartitions[len(keep):])
	c.activePartitions = keep
	c.requestIDs.sweep(c.now, c.partitionList)
	c.transactions.Tick()
}
