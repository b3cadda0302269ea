package node

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/kringdb/kring/internal/phase"
	"github.com/kringdb/kring/internal/wallclock"
	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/node/internal/feed"
	"github.com/kringdb/kring/node/internal/replayed"
	"github.com/kringdb/kring/node/internal/replica"
	"github.com/kringdb/kring/node/store"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// engine runs the protocol. It passes events to the protocol under one lock, and carries out the output.
type engine struct {
	store  store.Store
	reader diskReader
	now    func() replica.Time

	mu           sync.Mutex
	core         *replica.Core
	clock        clusterClock     // guarded by mu
	links        linkSet          // guarded by mu
	answerBuffer []replica.Answer // buffer to swap with core.Out.Answers

	urgentChanges     *configChanger
	deferrableChanges *configChanger // takes the changes that can wait, so that they do not delay urgent ones
	snapshotReceiver  *snapshotReceiver
	reportSetBack     func(*replica.SetBack) // reports a copy that lacks committed entries; called with mu held
	leaveDone         chan struct{}          // guarded by mu; closed and set to nil when a Leave is complete

	retainingMoreLog bool        // guarded by mu; the last argument of store.RetainMore
	backup           backupState // guarded by mu

	expiryMu     sync.Mutex  // held during a round of expiry; locked before mu
	expiryActive atomic.Bool // keys have expired in the last rounds
	expiryRounds int         // rounds that found expired keys; guarded by expiryMu
	expiryDelay  prometheus.Histogram
	expiredKeys  atomic.Uint64 // see countExpired

	feeds feed.Server

	nextTickAt      replica.Time  // guarded by mu; when the next tick is due
	silentPeerCount int           // guarded by mu; at the last tick
	tickRescheduled chan struct{} // capacity 1: nextTickAt has become earlier

	applyReady chan struct{} // capacity 1: committed entries wait to be applied
	fatalErr   chan error    // capacity 1: the first error that stops the node
}

func newEngine(cfg replica.Config, reader diskReader, clock func() replica.Time) (*engine, error) {
	disk := reader.store
	e := &engine{
		store:           disk,
		reader:          reader,
		now:             clock,
		links:           linkSet{byPeer: make(map[ring.Replica]*link)},
		applyReady:      make(chan struct{}, 1),
		tickRescheduled: make(chan struct{}, 1),
		fatalErr:        make(chan error, 1),

		expiryDelay: newExpiryDelay(),
	}
	at := clock()
	e.clock.offset = time.Duration(wallclock.UnixNano(time.Now())) - time.Duration(at)
	cfg.DefersReads, cfg.DialsOnDemand = true, true
	core, err := replica.New(cfg, reader, e.clock.millis, disk.Recovered(), at)
	e.core = core
	return e, err
}

// diskReader lets the protocol read the store.
type diskReader struct {
	store      store.Store
	peerDisks  *peerDisks
	diskReads  *diskReads
	onlyMemory bool // see nonBlocking
}

func (d diskReader) State(p ring.PartitionID, key []byte, withValue bool) (replica.State, error) {
	v, _, ok, err := d.get(p, key, withValue)
	return replica.State{Exists: ok, Version: v.Version, Attributes: v.Attributes, Value: v.Value}, err
}

// Replayed implements replayed.Store.
func (d diskReader) Replayed(p ring.PartitionID, seq uint64) (replayed.Request, bool) {
	return d.store.Replayed(p, seq)
}

// readStates reads the keys of a transaction. It stops where their values are too large, which the protocol refuses.
func (d diskReader) readStates(p ring.PartitionID, checks []replica.Check, limit int) ([]replica.State, error) {
	states := make([]replica.State, len(checks))
	size := 0
	for i := range checks {
		s, err := d.State(p, checks[i].Key, checks[i].WithValue)
		size += len(s.Value)
		if err != nil || size > replica.MaxReadBytes || limit > 0 && size > limit {
			return nil, err
		}
		states[i] = s
	}
	return states, nil
}

func (d diskReader) Kept(p ring.PartitionID, idempotencyKey []byte) (replica.Kept, bool, error) {
	if d.onlyMemory {
		return replica.Kept{}, false, errNotInMemory
	}
	a, ok, err := d.store.Answer(p, idempotencyKey)
	return replica.Kept{
		Version: a.Version, Millis: a.Millis, Existed: a.Existed, Number: a.Number, Hash: a.Hash, Answer: a.Value,
	}, ok, err
}

func (d diskReader) Pending(p ring.PartitionID) ([]*entry.Entry, error) { return d.store.Pending(p) }

func (d diskReader) Full() bool { return d.store.Full() }

func (d diskReader) Entries(p ring.PartitionID, from, to uint64, maxBytes int) ([][]byte, error) {
	encoded, err := d.store.Entries(p, from, to, maxBytes)
	if errors.Is(err, store.ErrTrimmed) {
		err = fmt.Errorf("%w: %w", replica.ErrTrimmed, err)
	}
	return encoded, err
}

// withCore passes events to the protocol under the lock, and then carries out the output. steps must not keep the core.
func (e *engine) withCore(steps func(now replica.Time, core *replica.Core)) {
	e.mu.Lock()
	steps(e.now(), e.core)
	answers := e.processOutput()
	e.mu.Unlock()
	e.deliverAnswers(answers)
}

// step is withCore for one event.
func (e *engine) step(ev replica.Event) {
	e.mu.Lock()
	e.core.Step(e.now(), ev)
	answers := e.processOutput()
	e.mu.Unlock()
	e.deliverAnswers(answers)
}

// processOutput carries out the core's output in order, except for the answers. It returns the answers, which the caller
// delivers without the lock. mu must be held.
func (e *engine) processOutput() []replica.Answer {
	out := &e.core.Out
	if len(out.Records) > 0 {
		e.store.Append(out.Records)
	}
	for _, r := range out.Wake {
		if l := e.links.byPeer[r]; l != nil {
			l.wakeSender()
		}
	}
	for _, r := range out.Dials {
		e.links.ensureOpen(r)
	}
	if out.Applies {
		wake(e.applyReady)
	}
	if len(out.Changes) > 0 {
		e.urgentChanges.add(out.Changes, false)
		e.deferrableChanges.add(out.Changes, true)
	}
	e.startLoads()
	if len(out.Fetches) > 0 {
		e.snapshotReceiver.add(out.Fetches)
	}
	for i := range out.SetBack {
		e.reportSetBack(&out.SetBack[i])
	}
	if out.TickAt != 0 && out.TickAt < e.nextTickAt {
		e.nextTickAt = out.TickAt
		wake(e.tickRescheduled)
	}
	if e.backup.decisionsDrained != nil && e.core.Decisions() == 0 {
		close(e.backup.decisionsDrained)
		e.backup.decisionsDrained = nil
	}
	if e.leaveDone != nil && e.core.Left() {
		close(e.leaveDone)
		e.leaveDone = nil
	}
	var answers []replica.Answer
	if len(out.Answers) > 0 {
		answers = out.Answers
		out.Answers, e.answerBuffer = e.answerBuffer[:0], nil
	}
	out.Reset()
	return answers
}

// deliverAnswers sends answers to the streams that their requests came from. Then it keeps the buffer for reuse.
func (e *engine) deliverAnswers(answers []replica.Answer) {
	if len(answers) == 0 {
		return
	}
	var last responseSink
	for i := range answers {
		r := answers[i].Token.(*request)
		if last != nil && r.sink != last {
			last.wakeWriter()
		}
		last = r.sink
		r.finish(&answers[i])
	}
	last.wakeWriter()
	clear(answers)
	e.mu.Lock()
	if e.answerBuffer == nil {
		e.answerBuffer = answers[:0]
	}
	e.mu.Unlock()
}

// onLogSynced is called by the store when all records up to position are on disk, or when the disk has failed.
func (e *engine) onLogSynced(position store.Position, err error) {
	if err != nil {
		e.fail(fmt.Errorf("node: its disk is unreliable, so this node stops: %w", err))
		return
	}
	e.step(&replica.Synced{Position: uint64(position)})
}

// fail stops the node with the first error.
func (e *engine) fail(err error) {
	select {
	case e.fatalErr <- err:
	default:
	}
}

const maxApplyBatchBytes = 1 << 20 // about the most bytes of entries that the store applies in one batch

// applyLoop makes committed entries visible to reads. Each batch contains all waiting entries, up to maxApplyBatchBytes.
func (e *engine) applyLoop(ctx context.Context) {
	var batch []replica.Apply
	var forStore []store.Applied
	for {
		select {
		case <-ctx.Done():
			return
		case <-e.applyReady:
		}
		runtime.Gosched() // more commits join the batch
		for {
			var err error
			e.mu.Lock()
			batch = batch[:0]
			if e.backup.holdID == 0 {
				batch, err = e.core.TakeApplies(batch, maxApplyBatchBytes)
			}
			e.startLoads()
			millis := e.clock.millis(e.now())
			e.mu.Unlock()
			if err == nil && len(batch) == 0 {
				break
			}
			forStore = forStore[:0]
			for i := range batch {
				forStore = append(forStore, store.Applied{
					Partition: batch[i].Partition, Entry: batch[i].Entry, ReadHere: batch[i].Led || batch[i].Near, Millis: millis,
				})
			}
			if err == nil {
				err = e.store.Apply(forStore)
			}
			if err != nil {
				e.fail(fmt.Errorf("node: committed entries cannot be applied, so this node stops: %w", err))
				return
			}
			e.step(&replica.Applied{Batch: batch})
			e.feeds.NotifyApplied(forStore)
			e.countExpired(batch)
		}
		clear(batch)
		clear(forStore)
	}
}

// tickLoop sends ticks to the protocol: regularly, as soon as a partition may open because earlier leases have ended,
// and when the protocol requests one.
func (e *engine) tickLoop(ctx context.Context, p phase.Phase) {
	timer := time.NewTimer(p.Until(tickInterval))
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
			timer.Reset(e.tick(p))
		case <-e.tickRescheduled:
			e.mu.Lock()
			timer.Reset(max(time.Duration(e.nextTickAt-e.now()), minTickInterval))
			e.mu.Unlock()
		}
	}
}

const minTickInterval = 2 * time.Millisecond

// tick sends one tick and returns the time until the next one.
func (e *engine) tick(p phase.Phase) time.Duration {
	e.mu.Lock()
	at := e.now()
	for _, l := range e.links.byPeer {
		l.reportTransit(at)
	}
	e.core.Step(at, &replica.Tick{})
	every := p.Until(tickInterval)
	if opens := e.core.OpensAt(); opens > 0 {
		every = max(min(every, time.Duration(opens-at)), minTickInterval)
	}
	e.nextTickAt = at + replica.Time(every)
	e.reportSilence()
	e.resetSilentLinks(at)
	e.links.closeIdle(at)
	e.updateLogRetention()
	answers := e.processOutput()
	e.mu.Unlock()
	e.deliverAnswers(answers)
	return min(every, p.Until(tickInterval)) // the work above must not shift the next tick
}

// reportSilence requests a heartbeat when a peer has fallen silent, because a failover waits for that report. A regular
// heartbeat shares its instant with a tick, and may be built just before it. mu must be held.
func (e *engine) reportSilence() {
	silent := len(e.core.Silent())
	if silent > e.silentPeerCount {
		wake(e.links.node.heartbeatNow)
	}
	e.silentPeerCount = silent
}

// updateLogRetention makes the store keep more of the log while a replica or a backup may need it. mu must be held.
func (e *engine) updateLogRetention() {
	if more := e.core.NeedsLog() || e.now() < e.backup.retainLogUntil; more != e.retainingMoreLog {
		e.retainingMoreLog = more
		e.store.RetainMore(more)
	}
}

// receiveFrame passes a peer's frame to the protocol. in is its message.
func (e *engine) receiveFrame(ev *replica.Received, in *kringv1.PeerFrame) {
	e.mu.Lock()
	at := e.now()
	if needsLink(ev.Frame) {
		e.links.ensureOpen(ev.From)
	}
	if l := e.links.byPeer[ev.From]; l != nil {
		l.lastReceivedAt, l.beaconUnacked = at, l.beaconUnacked && ev.Frame.BeaconAck == nil
		if in.OmitsDuplicateReports {
			l.packetLoss.peerOmitsDuplicateReports.Store(true)
		}
		piece := len(in.Piece) > 0
		l.bulkActivity.ObserveFrame(at, ev.Frame, piece)
		if piece {
			l.lastPieceAt = at
		}
	}
	e.core.Step(at, ev)
	answers := e.processOutput()
	e.mu.Unlock()
	e.deliverAnswers(answers)
}

// isPrimaryFor reports whether this node is the primary of a partition that joiner joins, so that joiner may fetch a
// snapshot.
func (e *engine) isPrimaryFor(p ring.PartitionID, epoch ring.Epoch, joiner ring.Replica) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.core.IsPrimaryFor(p, epoch, joiner)
}

// exportRequestIDs returns the recent request IDs of a partition, encoded for a snapshot.
func (e *engine) exportRequestIDs(p ring.PartitionID) [][]byte {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.core.Requests(p)
}

// countPartitionsAhead returns the number of partitions for which this node knows a newer configuration than t has.
func (e *engine) countPartitionsAhead(t *ring.Table) int {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.core.Ahead(t)
}

// wake puts a token into a channel of capacity 1, unless the channel already has one.
func wake(ch chan struct{}) {
	select {
	case ch <- struct{}{}:
	default:
	}
}
