package client

import (
	"bytes"
	"math"
	"slices"

	"github.com/kringdb/kring/internal/keyfilter"
	"github.com/kringdb/kring/ring"
)

// hub serves all watches of a client from one feed for each node. It has no lock, goroutine, clock or connection: those
// are in watch_feeds.go.
//
// The hub follows each watched partition at its primary, and knows up to which entry it has seen it. A watch is in step
// in a partition if it has exactly the changes up to there. It then needs no number of its own, which keeps idle watches
// small. Watches that enter at one position form a group, which has a lag in each partition: its own number. The hub
// reads the entries after it through the same feed, and each read serves all groups whose numbers it passes. So the
// watchers of a restarted gateway catch up together. A feed is ordered, so the hub sees exactly when a group is in step.
//
// If a watch falls behind, it leaves the hub with its position, and enters again when its caller has taken its queue.
//
// The transcripts in testdata/hub show a catch-up, a failover and a reset.
type hub struct {
	table     *ring.Table
	historyID uint64 // positions with another one are invalid: see historyOf
	// generation rises whenever a group begins or a partition changes its feed. Requests carry it, and each response
	// repeats that of the last request that the node has handled. So a response with a lower generation than
	// group.entered or watched.since was read before the node knew of that change.
	generation uint64
	partitions []watched
	// positionVersion rises whenever a position may have changed.
	positionVersion uint64
	position        encoded // of all partitions
	lagging         set[ring.PartitionID]
	feeds           map[ring.NodeID]*feed

	watches set[*watch]
	wide    int // watches of all partitions
	filters keyfilter.Index[set[*watch]]
	queues
	resets       uint64
	mapIsCurrent bool // the client follows a coordinator

	// Of the groups that watch all partitions.
	waiting   []*group          // for admit, the oldest first
	gathering map[origin]*group // the same groups
	lags      int
}

type set[T comparable] map[T]struct{}

// unknownSeq is in no log. A node that is asked to follow from it begins at its last applied entry.
const unknownSeq = math.MaxUint64

// watched is the state of one partition.
type watched struct {
	narrow int   // watches of only this partition
	feed   *feed // that follows it; nil: it has no watch
	// since is hub.generation when the partition got this feed. A run of an earlier generation may continue an earlier
	// cursor of that node, so it must not move seq.
	since uint64
	// seq is the position of the watches that are in step. Invariant: each of them has queued exactly its changes up to
	// seq. Only a live run of feed moves it. unknownSeq: no such run has arrived yet, and no watch is in step.
	seq uint64
	// lags has the groups that are not in step here. A group leaves it only when its lag equals seq.
	lags map[*group]lag
	// The nodes in lacking, the primary first, do not have the entries after missing. The hub asks the next replica.
	lacking []ring.NodeID
	missing uint64
	confirmation
}

// encoded is a position that many watches share. It holds until hub.positionVersion rises.
type encoded struct {
	at      Position
	version uint64
}

// origin is where watches enter; see watch.
type origin struct{ at, until Position }

// group is the watches that catch up from one origin.
type group struct {
	origin
	scope   scope
	members set[*watch]
	// entered is hub.generation when the group began; 0: it waits. A run of an earlier generation was read without the
	// members' filters. It may lack their changes, so it must not move their lags.
	entered  uint64
	lags     int
	position encoded
}

// waits reports whether g has not begun. g may be nil.
func (g *group) waits() bool { return g != nil && g.entered == 0 }

// lag is where a group is in a partition in which it is not in step.
type lag struct {
	seq   uint64 // invariant: each member has queued exactly its changes up to here
	until uint64 // the present state is complete from here on
	rests bool   // a read has brought nothing: the next one follows after a tick
}

// feed is what the hub knows of its stream to one node.
type feed struct {
	node       ring.NodeID
	followed   int // partitions
	open       bool
	heard      bool   // the node has answered on this stream
	generation uint64 // of the last request
	reading    bool   // a read is not answered yet
	reads      int
	idle       int // ticks without partitions and reads
	// What has changed since the last request.
	filters    set[keyfilter.Filter]
	partitions set[ring.PartitionID]
	due        chan struct{} // capacity 1: there may be a request
}

// watch is one call of Watch. While it is in the hub, only the hub uses its fields.
type watch struct {
	filter     keyfilter.Filter
	start, end []byte
	scope      scope

	skipsRenewals bool

	at      Position   // where it enters, and where it has left
	until   Position   // where the present state is complete, as far as it is listed; empty: it is
	page    *statePage // how far the present state is listed; nil: it is complete
	stall   *Stall     // that the last event with a position has reported
	synced  bool       // ChangeSynced was queued
	group   *group     // nil: it is in step everywhere
	left    error      // why it is no longer in the hub
	quiet   int        // ticks since its last position
	changed bool       // since its last position
	changeQueue
	ready chan struct{} // capacity 1: the queue has changes, or the watch has left
}

func (w *watch) covers(id ring.PartitionID) bool { return w.scope.count > 1 || w.scope.first == id }

func (w *watch) selects(key []byte) bool {
	return bytes.Compare(key, w.start) >= 0 && (len(w.end) == 0 || bytes.Compare(key, w.end) < 0)
}

func newHub(t *ring.Table) *hub {
	h := &hub{
		partitions: make([]watched, len(t.Partitions)), lagging: set[ring.PartitionID]{}, feeds: map[ring.NodeID]*feed{},
		watches: set[*watch]{}, gathering: map[origin]*group{},
	}
	h.route(t)
	return h
}

// route follows the partitions at their primaries in t.
func (h *hub) route(t *ring.Table) {
	if t == h.table {
		return
	}
	h.table = t
	if history := historyOf(t); history != h.historyID {
		h.historyID = history
		h.endAll(errReset)
	}
	for id := range h.partitions {
		h.partitions[id].lacking = nil
		h.assign(ring.PartitionID(id))
	}
	h.wakeFeeds()
}

// assign gives a partition to the feed of its primary, or to none if it has no watch.
func (h *hub) assign(id ring.PartitionID) {
	p := &h.partitions[id]
	var next *feed
	if h.wide+p.narrow > 0 {
		next = h.feedTo(h.table.Partitions[id].Primary.Node)
	} else {
		p.seq, p.confirmation = unknownSeq, confirmation{}
	}
	if next != p.feed {
		p.feed.count(id, -1)
		next.count(id, 1)
		h.generation++
		p.feed, p.since = next, h.generation
	}
}

func (f *feed) count(id ring.PartitionID, n int) {
	if f == nil {
		return
	}
	f.followed += n
	if f.open {
		f.partitions[id] = struct{}{}
	}
}

func (h *hub) feedTo(node ring.NodeID) *feed {
	if h.feeds[node] == nil {
		h.feeds[node] = &feed{node: node, due: make(chan struct{}, 1)}
	}
	return h.feeds[node]
}

func (h *hub) wakeFeeds() {
	for _, f := range h.feeds {
		signal(f.due)
	}
}

// signal puts a token into a channel of capacity 1, unless it has one.
func signal(ch chan<- struct{}) {
	select {
	case ch <- struct{}{}:
	default:
	}
}

// enter adds a watch at its position. It returns false if that is no position in this cluster's history. A watch of all
// partitions waits for admit.
func (h *hub) enter(w *watch) bool {
	w.scope.history = h.historyID
	from := origin{w.at, w.until}
	g := h.gathering[from]
	if g == nil || g.scope != w.scope {
		if w.scope.decode(w.at) == nil {
			return false
		}
		g = (&group{origin: from, scope: w.scope, members: set[*watch]{}})
		if w.scope.count > 1 {
			h.gathering[from], h.waiting = g, append(h.waiting, g)
		}
	}
	w.group, w.left, w.at = g, nil, ""
	g.members[w], h.watches[w] = struct{}{}, struct{}{}
	h.sharers = len(h.watches)
	same, known := h.filters.Get(w.filter)
	if !known {
		same = set[*watch]{}
		h.filters.Set(w.filter, same)
		h.noteFilter(w.filter)
	}
	same[w] = struct{}{}
	h.count(w, 1)
	if w.scope.count == 1 {
		h.begin(g)
	}
	return true
}

// maxLags bounds the lags of groups that watch all partitions, to about 4 MB.
const maxLags = 64 << 10

// admit lets waiting groups catch up, as far as there is room for their lags.
func (h *hub) admit() {
	for len(h.waiting) > 0 && h.lags < maxLags {
		g := h.waiting[0]
		h.endWait(g)
		h.lags += g.scope.count
		h.begin(g)
	}
}

func (h *hub) endWait(g *group) {
	i := slices.Index(h.waiting, g)
	h.waiting = slices.Delete(h.waiting, i, i+1)
	delete(h.gathering, g.origin)
}

// begin gives a group its lags.
func (h *hub) begin(g *group) {
	h.generation++
	g.entered, g.lags = h.generation, g.scope.count
	until := g.scope.decode(g.until)
	for i, seq := range g.scope.decode(g.at) {
		id, l := g.scope.first+ring.PartitionID(i), lag{seq: seq}
		if until != nil {
			l.until = until[i]
		}
		p := &h.partitions[id]
		if p.lags == nil {
			p.lags, h.lagging[id] = map[*group]lag{}, struct{}{}
		}
		p.lags[g] = l
	}
	h.wakeFeeds()
}

// leave removes a watch, unless it has left. Its queue stays, and w.at is the position after it.
func (h *hub) leave(w *watch, why error) {
	if w.left != nil {
		return
	}
	w.at, w.left = h.positionOf(w), why
	if g := w.group; g != nil {
		delete(g.members, w)
		if len(g.members) == 0 && g.waits() {
			h.endWait(g)
		}
		for i := 0; len(g.members) == 0 && g.lags > 0; i++ {
			h.endLag(g, g.scope.first+ring.PartitionID(i))
		}
		w.group = nil
	}
	delete(h.watches, w)
	h.sharers = len(h.watches)
	same, _ := h.filters.Get(w.filter)
	delete(same, w)
	if len(same) == 0 {
		h.filters.Delete(w.filter)
		h.noteFilter(w.filter)
	}
	h.count(w, -1)
	h.wakeFeeds()
	h.notify(w)
}

func (h *hub) endAll(why error) {
	for w := range h.watches {
		h.leave(w, why)
	}
}

// count adds n to the watches of w's partitions.
func (h *hub) count(w *watch, n int) {
	if w.scope.count == 1 {
		h.partitions[w.scope.first].narrow += n
		h.assign(w.scope.first)
	} else {
		h.wide += n
		if h.wide <= 1 {
			for id := range h.partitions {
				h.assign(ring.PartitionID(id))
			}
		}
	}
}

func (h *hub) noteFilter(filter keyfilter.Filter) {
	for _, f := range h.feeds {
		if f.open {
			f.filters[filter] = struct{}{}
		}
	}
}

// endLag removes the lag of g in a partition, if it has one. After the last one, the members are in step.
func (h *hub) endLag(g *group, id ring.PartitionID) {
	p := &h.partitions[id]
	if _, ok := p.lags[g]; !ok {
		return
	}
	delete(p.lags, g)
	if len(p.lags) == 0 {
		p.lags, p.lacking = nil, nil
		delete(h.lagging, id)
	}
	if g.scope.count > 1 {
		h.lags--
	}
	g.lags--
	if g.lags > 0 {
		return
	}
	for w := range g.members {
		w.group = nil
		switch {
		case w.page != nil && !w.page.final:
			h.leave(w, errCaughtUp)
		case !w.synced:
			w.synced, w.until, w.page = true, "", nil
			h.pushPosition(w, Change{Kind: ChangeSynced})
		}
	}
}

// resetGroup makes the members of g begin again with the present state.
func (h *hub) resetGroup(g *group) {
	for w := range g.members {
		h.resets++
		h.leave(w, errReset)
	}
}

// positionOf returns the position after the queue of a watch in the hub.
func (h *hub) positionOf(w *watch) Position {
	shared := &h.position
	switch {
	case w.group.waits():
		return w.group.at
	case w.group != nil:
		shared = &w.group.position
	case w.scope.count == 1:
		shared = &encoded{}
	}
	if shared.at != "" && shared.version == h.positionVersion {
		return shared.at
	}
	seqs := make([]uint64, w.scope.count)
	for i := range seqs {
		p := &h.partitions[int(w.scope.first)+i]
		seqs[i] = p.seq
		if l, ok := p.lags[w.group]; ok {
			seqs[i] = l.seq
		}
	}
	*shared = encoded{w.scope.encode(seqs), h.positionVersion}
	return shared.at
}

// pushPosition queues an event with the position of a watch in the hub.
func (h *hub) pushPosition(w *watch, event Change) {
	event.Position = h.positionOf(w).within(w.page)
	w.quiet, w.changed, w.stall = 0, false, event.Stall
	h.push(w, newQueued(event))
}

// In ticks, which are a second apart.
const (
	positionEvery = 15 // on a watch without changes
	feedLingers   = 30 // without work, so that short watches do not open a stream each
)

// tick queues positions, allows reads that brought nothing again, and drops idle feeds.
func (h *hub) tick() {
	h.report()
	h.evict()
	for id := range h.lagging {
		p := &h.partitions[id]
		for g, l := range p.lags {
			p.lags[g] = lag{seq: l.seq, until: l.until}
		}
		h.feedTo(h.source(id)).idle = 0
	}
	for node, f := range h.feeds {
		f.idle++
		if f.followed > 0 {
			f.idle = 0
		} else if f.idle > feedLingers {
			delete(h.feeds, node)
		}
	}
	h.wakeFeeds()
}

// evict removes the watches whose queues are too long. Their positions are exact only between two responses.
func (h *hub) evict() {
	for _, w := range h.takeFull() {
		h.leave(w, errBehind)
	}
}
