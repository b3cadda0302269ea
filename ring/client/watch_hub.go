package client

import (
	"bytes"
	"math"
	"slices"

	"github.com/kringdb/kring/internal/keyfilter"
	"github.com/kringdb/kring/ring"
)

// watchHub serves all watches of a client from one feed for each node. It has no lock, goroutine, clock or connection: those
// are in watch_feeds.go.
//
// The hub follows each watched partition at its primary, and knows up to which entry it has seen it. A watch is in step
// in a partition if it has exactly the changes up to there. It then needs no number of its own, which keeps idle watches
// small. Watches that enter at one position form a group, which has a cursor in each partition: its own number. The hub
// reads the entries after it through the same feed, and each read serves all groups whose numbers it passes. So the
// watchers of a restarted gateway catch up together. A feed is ordered, so the hub sees exactly when a group is in step.
//
// If a watch falls behind, it leaves the hub with its position, and enters again when its caller has taken its queue.
//
// The transcripts in testdata/hub show a catch-up, a failover and a reset.
type watchHub struct {
	table     *ring.Table
	historyID uint64 // positions with another one are invalid: see historyIDOf
	// generation rises whenever a group begins or a partition changes its feed. Requests carry it, and each response
	// repeats that of the last request that the node has handled. So a response with a lower generation than
	// catchUpGroup.startGeneration or watchedPartition.feedGeneration was read before the node knew of that change.
	generation uint64
	partitions []watchedPartition
	// positionVersion rises whenever a position may have changed.
	positionVersion   uint64
	position          cachedPosition // covers all partitions
	laggingPartitions set[ring.PartitionID]
	feeds             map[ring.NodeID]*feed

	watches             set[*watch]
	allPartitionWatches int // watches of all partitions
	filters             keyfilter.Index[set[*watch]]
	queues
	resets       uint64
	mapIsCurrent bool // the client follows a coordinator

	// These cover only the groups that watch all partitions.
	pendingCatchUpGroups []*catchUpGroup          // they wait for admitPendingGroups, the oldest first
	pendingByOrigin      map[origin]*catchUpGroup // the same groups
	cursorCount          int
}

type set[T comparable] map[T]struct{}

// unknownSeq is in no log. A node that is asked to follow from it begins at its last applied entry.
const unknownSeq = math.MaxUint64

// watchedPartition is the state of one partition.
type watchedPartition struct {
	singlePartitionWatches int   // watches of only this partition
	feed                   *feed // the feed that follows it; nil: it has no watch
	// feedGeneration is watchHub.generation when the partition got this feed. A run of an earlier generation may
	// continue an earlier cursor of that node, so it must not move seq.
	feedGeneration uint64
	// seq is the position of the watches that are in step. Invariant: each of them has queued exactly its changes up to
	// seq. Only a live run of feed moves it. unknownSeq: no such run has arrived yet, and no watch is in step.
	seq uint64
	// cursors has the groups that are not in step here. A group leaves it only when its cursor equals seq.
	cursors map[*catchUpGroup]catchUpCursor
	// The nodes in nodesMissingEntries, the primary first, do not have the entries after missingAfterSeq. The hub asks
	// the next replica.
	nodesMissingEntries []ring.NodeID
	missingAfterSeq     uint64
	confirmation
}

// cachedPosition is a position that many watches share. It holds until watchHub.positionVersion rises.
type cachedPosition struct {
	position Position
	version  uint64
}

// origin is where watches enter; see watch.
type origin struct{ resumeAt, stateCompleteAt Position }

// catchUpGroup is the watches that catch up from one origin.
type catchUpGroup struct {
	origin
	scope   positionScope
	members set[*watch]
	// startGeneration is watchHub.generation when the group began; 0: it waits. A run of an earlier generation was
	// read without the members' filters. It may lack their changes, so it must not move their cursors.
	startGeneration uint64
	cursorCount     int
	position        cachedPosition
}

// isPending reports whether g has not begun. g may be nil.
func (g *catchUpGroup) isPending() bool { return g != nil && g.startGeneration == 0 }

// catchUpCursor is where a group is in a partition in which it is not in step.
type catchUpCursor struct {
	seq              uint64 // invariant: each member has queued exactly its changes up to here
	stateCompleteSeq uint64 // the present state is complete from here on
	pausedUntilTick  bool   // a read has brought nothing: the next one follows after a tick
}

// feed is what the hub knows of its stream to one node.
type feed struct {
	node           ring.NodeID
	partitionCount int
	open           bool
	responded      bool   // the node has answered on this stream
	generation     uint64 // sent with the last request
	readInFlight   bool   // a read is not answered yet
	readCount      int
	idleTicks      int // ticks without partitions and reads
	// What has changed since the last request.
	dirtyFilters    set[keyfilter.Filter]
	dirtyPartitions set[ring.PartitionID]
	wakeCh          chan struct{} // capacity 1: there may be a request
}

// watch is one call of Watch. While it is in the hub, only the hub uses its fields.
type watch struct {
	filter     keyfilter.Filter
	start, end []byte
	scope      positionScope

	skipsRenewals bool

	resumeAt             Position      // where it enters, and where it has left
	stateCompleteAt      Position      // where the present state is complete, as far as it is listed; empty: it is
	stateCursor          *stateCursor  // how far the present state is listed; nil: it is complete
	stall                *Stall        // the stall that the last event with a position has reported
	synced               bool          // ChangeSynced was queued
	group                *catchUpGroup // nil: it is in step everywhere
	removeReason         error         // why it is no longer in the hub
	ticksSincePosition   int           // ticks since its last position
	changedSincePosition bool
	changeQueue
	ready chan struct{} // capacity 1: the queue has changes, or the watch has left
}

func (w *watch) coversPartition(id ring.PartitionID) bool {
	return w.scope.partitionCount > 1 || w.scope.firstPartition == id
}

func (w *watch) inKeyRange(key []byte) bool {
	return bytes.Compare(key, w.start) >= 0 && (len(w.end) == 0 || bytes.Compare(key, w.end) < 0)
}

func newWatchHub(t *ring.Table) *watchHub {
	h := &watchHub{
		partitions: make([]watchedPartition, len(t.Partitions)), laggingPartitions: set[ring.PartitionID]{}, feeds: map[ring.NodeID]*feed{},
		watches: set[*watch]{}, pendingByOrigin: map[origin]*catchUpGroup{},
	}
	h.applyMap(t)
	return h
}

// applyMap follows the partitions at their primaries in t.
func (h *watchHub) applyMap(t *ring.Table) {
	if t == h.table {
		return
	}
	h.table = t
	if history := historyIDOf(t); history != h.historyID {
		h.historyID = history
		h.removeAllWatches(errWatchReset)
	}
	for id := range h.partitions {
		h.partitions[id].nodesMissingEntries = nil
		h.assignFeed(ring.PartitionID(id))
	}
	h.wakeFeeds()
}

// assignFeed gives a partition to the feed of its primary, or to none if it has no watch.
func (h *watchHub) assignFeed(id ring.PartitionID) {
	p := &h.partitions[id]
	var next *feed
	if h.allPartitionWatches+p.singlePartitionWatches > 0 {
		next = h.getOrCreateFeed(h.table.Partitions[id].Primary.Node)
	} else {
		p.seq, p.confirmation = unknownSeq, confirmation{}
	}
	if next != p.feed {
		p.feed.adjustPartitionCount(id, -1)
		next.adjustPartitionCount(id, 1)
		h.generation++
		p.feed, p.feedGeneration = next, h.generation
	}
}

func (f *feed) adjustPartitionCount(id ring.PartitionID, n int) {
	if f == nil {
		return
	}
	f.partitionCount += n
	if f.open {
		f.dirtyPartitions[id] = struct{}{}
	}
}

func (h *watchHub) getOrCreateFeed(node ring.NodeID) *feed {
	if h.feeds[node] == nil {
		h.feeds[node] = &feed{node: node, wakeCh: make(chan struct{}, 1)}
	}
	return h.feeds[node]
}

func (h *watchHub) wakeFeeds() {
	for _, f := range h.feeds {
		signal(f.wakeCh)
	}
}

// signal puts a token into a channel of capacity 1, unless it has one.
func signal(ch chan<- struct{}) {
	select {
	case ch <- struct{}{}:
	default:
	}
}

// addWatch adds a watch at its position. It returns false if that is no position in this cluster's history. A watch of all
// partitions waits for admitPendingGroups.
func (h *watchHub) addWatch(w *watch) bool {
	w.scope.historyID = h.historyID
	from := origin{w.resumeAt, w.stateCompleteAt}
	g := h.pendingByOrigin[from]
	if g == nil || g.scope != w.scope {
		if w.scope.decode(w.resumeAt) == nil {
			return false
		}
		g = (&catchUpGroup{origin: from, scope: w.scope, members: set[*watch]{}})
		if w.scope.partitionCount > 1 {
			h.pendingByOrigin[from], h.pendingCatchUpGroups = g, append(h.pendingCatchUpGroups, g)
		}
	}
	w.group, w.removeReason, w.resumeAt = g, nil, ""
	g.members[w], h.watches[w] = struct{}{}, struct{}{}
	h.watchCount = len(h.watches)
	same, known := h.filters.Get(w.filter)
	if !known {
		same = set[*watch]{}
		h.filters.Set(w.filter, same)
		h.markFilterDirty(w.filter)
	}
	same[w] = struct{}{}
	h.adjustWatchCount(w, 1)
	if w.scope.partitionCount == 1 {
		h.startCatchUp(g)
	}
	return true
}

// maxCatchUpCursors bounds the cursors of groups that watch all partitions, to about 4 MB.
const maxCatchUpCursors = 64 << 10

// admitPendingGroups lets waiting groups catch up, as far as there is room for their cursors.
func (h *watchHub) admitPendingGroups() {
	for len(h.pendingCatchUpGroups) > 0 && h.cursorCount < maxCatchUpCursors {
		g := h.pendingCatchUpGroups[0]
		h.removePendingGroup(g)
		h.cursorCount += g.scope.partitionCount
		h.startCatchUp(g)
	}
}

func (h *watchHub) removePendingGroup(g *catchUpGroup) {
	i := slices.Index(h.pendingCatchUpGroups, g)
	h.pendingCatchUpGroups = slices.Delete(h.pendingCatchUpGroups, i, i+1)
	delete(h.pendingByOrigin, g.origin)
}

// startCatchUp gives a group its cursors.
func (h *watchHub) startCatchUp(g *catchUpGroup) {
	h.generation++
	g.startGeneration, g.cursorCount = h.generation, g.scope.partitionCount
	until := g.scope.decode(g.stateCompleteAt)
	for i, seq := range g.scope.decode(g.resumeAt) {
		id, l := g.scope.firstPartition+ring.PartitionID(i), catchUpCursor{seq: seq}
		if until != nil {
			l.stateCompleteSeq = until[i]
		}
		p := &h.partitions[id]
		if p.cursors == nil {
			p.cursors, h.laggingPartitions[id] = map[*catchUpGroup]catchUpCursor{}, struct{}{}
		}
		p.cursors[g] = l
	}
	h.wakeFeeds()
}

// removeWatch removes a watch, unless it has left. Its queue stays, and w.resumeAt is the position after it.
func (h *watchHub) removeWatch(w *watch, why error) {
	if w.removeReason != nil {
		return
	}
	w.resumeAt, w.removeReason = h.positionOf(w), why
	if g := w.group; g != nil {
		delete(g.members, w)
		if len(g.members) == 0 && g.isPending() {
			h.removePendingGroup(g)
		}
		for i := 0; len(g.members) == 0 && g.cursorCount > 0; i++ {
			h.removeCursor(g, g.scope.firstPartition+ring.PartitionID(i))
		}
		w.group = nil
	}
	delete(h.watches, w)
	h.watchCount = len(h.watches)
	same, _ := h.filters.Get(w.filter)
	delete(same, w)
	if len(same) == 0 {
		h.filters.Delete(w.filter)
		h.markFilterDirty(w.filter)
	}
	h.adjustWatchCount(w, -1)
	h.wakeFeeds()
	h.scheduleWake(w)
}

func (h *watchHub) removeAllWatches(why error) {
	for w := range h.watches {
		h.removeWatch(w, why)
	}
}

// adjustWatchCount adds n to the watches of w's partitions.
func (h *watchHub) adjustWatchCount(w *watch, n int) {
	if w.scope.partitionCount == 1 {
		h.partitions[w.scope.firstPartition].singlePartitionWatches += n
		h.assignFeed(w.scope.firstPartition)
	} else {
		h.allPartitionWatches += n
		if h.allPartitionWatches <= 1 {
			for id := range h.partitions {
				h.assignFeed(ring.PartitionID(id))
			}
		}
	}
}

func (h *watchHub) markFilterDirty(filter keyfilter.Filter) {
	for _, f := range h.feeds {
		if f.open {
			f.dirtyFilters[filter] = struct{}{}
		}
	}
}

// removeCursor removes the cursor of g in a partition, if it has one. After the last one, the members are in step.
func (h *watchHub) removeCursor(g *catchUpGroup, id ring.PartitionID) {
	p := &h.partitions[id]
	if _, ok := p.cursors[g]; !ok {
		return
	}
	delete(p.cursors, g)
	if len(p.cursors) == 0 {
		p.cursors, p.nodesMissingEntries = nil, nil
		delete(h.laggingPartitions, id)
	}
	if g.scope.partitionCount > 1 {
		h.cursorCount--
	}
	g.cursorCount--
	if g.cursorCount > 0 {
		return
	}
	for w := range g.members {
		w.group = nil
		switch {
		case w.stateCursor != nil && !w.stateCursor.complete:
			h.removeWatch(w, errCaughtUp)
		case !w.synced:
			w.synced, w.stateCompleteAt, w.stateCursor = true, "", nil
			h.pushPosition(w, Change{Kind: ChangeSynced})
		}
	}
}

// resetGroup makes the members of g begin again with the present state.
func (h *watchHub) resetGroup(g *catchUpGroup) {
	for w := range g.members {
		h.resets++
		h.removeWatch(w, errWatchReset)
	}
}

// positionOf returns the position after the queue of a watch in the hub.
func (h *watchHub) positionOf(w *watch) Position {
	shared := &h.position
	switch {
	case w.group.isPending():
		return w.group.resumeAt
	case w.group != nil:
		shared = &w.group.position
	case w.scope.partitionCount == 1:
		shared = &cachedPosition{}
	}
	if shared.position != "" && shared.version == h.positionVersion {
		return shared.position
	}
	seqs := make([]uint64, w.scope.partitionCount)
	for i := range seqs {
		p := &h.partitions[int(w.scope.firstPartition)+i]
		seqs[i] = p.seq
		if l, ok := p.cursors[w.group]; ok {
			seqs[i] = l.seq
		}
	}
	*shared = cachedPosition{w.scope.encode(seqs), h.positionVersion}
	return shared.position
}

// pushPosition queues an event with the position of a watch in the hub.
func (h *watchHub) pushPosition(w *watch, event Change) {
	event.Position = h.positionOf(w).withStateCursor(w.stateCursor)
	w.ticksSincePosition, w.changedSincePosition, w.stall = 0, false, event.Stall
	h.push(w, newQueuedChange(event))
}

// These count ticks, which are a second apart.
const (
	positionIntervalTicks = 15 // applies to a watch without changes
	maxFeedIdleTicks      = 30 // a feed stays this long without work, so that short watches do not open a stream each
)

// tick queues positions, allows reads that brought nothing again, and drops idle feeds.
func (h *watchHub) tick() {
	h.reportPositions()
	h.evictSlowWatches()
	for id := range h.laggingPartitions {
		p := &h.partitions[id]
		for g, l := range p.cursors {
			p.cursors[g] = catchUpCursor{seq: l.seq, stateCompleteSeq: l.stateCompleteSeq}
		}
		h.getOrCreateFeed(h.catchUpSource(id)).idleTicks = 0
	}
	for node, f := range h.feeds {
		f.idleTicks++
		if f.partitionCount > 0 {
			f.idleTicks = 0
		} else if f.idleTicks > maxFeedIdleTicks {
			delete(h.feeds, node)
		}
	}
	h.wakeFeeds()
}

// evictSlowWatches removes the watches whose queues are too long. Their positions are exact only between two responses.
func (h *watchHub) evictSlowWatches() {
	for _, w := range h.takeOverLimit() {
		h.removeWatch(w, errWatchBehind)
	}
}
