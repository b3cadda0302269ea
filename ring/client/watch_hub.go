package client

import (
	"bytes"
	"math"
	"slices"

	"github.com/kringdb/kring/internal/keyfilter"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

// hub serves all watches of a client from one feed for each node. It has no lock, goroutine, clock or connection: those
// are in watch_feeds.go.
//
// The hub follows each watched partition at its primary, and knows up to which entry it has seen it. A watch is in step
// in a partition if it has exactly the changes up to there. It then needs no number of its own, which keeps idle watches
// small. A watch that enters has a lag in each partition: its own number. The hub reads the entries after it through the
// same feed, and each read serves all watches whose numbers it passes. A feed is ordered, so the hub sees exactly when a
// watch is in step.
//
// If a watch falls behind, it leaves the hub with its position, and enters again when its caller has taken its queue.
type hub struct {
	table   *ring.Table
	history uint64
	// number rises whenever a watch enters or a partition changes its feed. Requests carry it, and responses repeat it. So
	// the hub recognizes runs that a node read before it knew of that.
	number     uint64
	partitions []watched
	position   Position // of all partitions; empty: not encoded since they changed
	lagging    set[ring.PartitionID]
	feeds      map[ring.NodeID]*feed

	watches set[*watch]
	wide    int // watches of all partitions
	filters keyfilter.Index[set[*watch]]
	queues
	freed  int64 // lags of wide watches that have ended; the caller resets it
	resets uint64
}

type set[T comparable] map[T]struct{}

// unknownSeq is in no log. A node that is asked to follow from it begins at its last applied entry.
const unknownSeq = math.MaxUint64

// watched is the state of one partition.
type watched struct {
	narrow int    // watches of only this partition
	feed   *feed  // that follows it; nil: it has no watch
	since  uint64 // hub.number when it got this feed
	seq    uint64
	lags   map[*watch]lag
	// The nodes in lacking, the primary first, do not have the entries after missing. The hub asks the next replica.
	lacking []ring.NodeID
	missing uint64
}

// lag is where a watch is in a partition in which it is not in step.
type lag struct {
	seq   uint64
	until uint64 // the present state is complete from here on
	waits bool   // a read has brought nothing: the next one follows after a tick
}

// feed is what the hub knows of its stream to one node.
type feed struct {
	node     ring.NodeID
	followed int // partitions
	open     bool
	heard    bool   // the node has answered on this stream
	number   uint64 // of the last request
	reading  bool   // a read is not answered yet
	reads    int
	idle     int // ticks without partitions and reads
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

	at      Position // where it enters, and where it has left
	until   Position // where the present state is complete; empty: it is
	synced  bool     // ChangeSynced was queued
	entered uint64   // hub.number
	lags    int
	left    error // why it is no longer in the hub
	quiet   int   // ticks since its last position
	changed bool  // since its last position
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
		watches: set[*watch]{},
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
	if history := historyOf(t); history != h.history {
		h.history = history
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
		p.seq, h.position = unknownSeq, ""
	}
	if next != p.feed {
		p.feed.count(id, -1)
		next.count(id, 1)
		h.number++
		p.feed, p.since = next, h.number
	}
}

func (f *feed) count(id ring.PartitionID, n int) {
	if f == nil {
		return
	}
	if f.followed += n; f.open {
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

// enter adds a watch at its position. It returns false if that is no position in this cluster's history.
func (h *hub) enter(w *watch) bool {
	w.scope.history = h.history
	at, until := w.scope.decode(w.at), w.scope.decode(w.until)
	if at == nil {
		return false
	}
	h.number++
	w.entered, w.lags, w.left, w.at = h.number, len(at), nil, ""
	h.watches[w] = struct{}{}
	same, known := h.filters.Get(w.filter)
	if !known {
		same = set[*watch]{}
		h.filters.Set(w.filter, same)
		h.noteFilter(w.filter)
	}
	same[w] = struct{}{}
	for i, seq := range at {
		id, l := w.scope.first+ring.PartitionID(i), lag{seq: seq}
		if until != nil {
			l.until = until[i]
		}
		p := &h.partitions[id]
		if p.lags == nil {
			p.lags, h.lagging[id] = map[*watch]lag{}, struct{}{}
		}
		p.lags[w] = l
	}
	h.count(w, 1)
	return true
}

// leave removes a watch, unless it has left. Its queue stays, and w.at is the position after it.
func (h *hub) leave(w *watch, why error) {
	if w.left != nil {
		return
	}
	w.at, w.left = h.positionOf(w), why
	for i := 0; w.lags > 0; i++ {
		h.endLag(w, w.scope.first+ring.PartitionID(i))
	}
	delete(h.watches, w)
	same, _ := h.filters.Get(w.filter)
	if delete(same, w); len(same) == 0 {
		h.filters.Delete(w.filter)
		h.noteFilter(w.filter)
	}
	h.count(w, -1)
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
	} else if h.wide += n; h.wide <= 1 {
		for id := range h.partitions {
			h.assign(ring.PartitionID(id))
		}
	}
	h.wakeFeeds()
}

func (h *hub) noteFilter(filter keyfilter.Filter) {
	for _, f := range h.feeds {
		if f.open {
			f.filters[filter] = struct{}{}
		}
	}
}

// endLag removes the lag of w in a partition, if it has one.
func (h *hub) endLag(w *watch, id ring.PartitionID) {
	p := &h.partitions[id]
	if _, ok := p.lags[w]; !ok {
		return
	}
	if delete(p.lags, w); len(p.lags) == 0 {
		p.lags, p.lacking = nil, nil
		delete(h.lagging, id)
	}
	if w.lags--; w.scope.count > 1 {
		h.freed++
	}
}

// positionOf returns the position after the queue of a watch in the hub.
func (h *hub) positionOf(w *watch) Position {
	shared := w.lags == 0 && w.scope.count > 1
	if shared && h.position != "" {
		return h.position
	}
	seqs := make([]uint64, w.scope.count)
	for i := range seqs {
		p := &h.partitions[int(w.scope.first)+i]
		seqs[i] = p.seq
		if l, ok := p.lags[w]; ok {
			seqs[i] = l.seq
		}
	}
	at := w.scope.encode(seqs)
	if shared {
		h.position = at
	}
	return at
}

// pushPosition queues an event with the position of a watch in the hub.
func (h *hub) pushPosition(w *watch, kind ChangeKind) {
	at := NoPosition
	if w.until == "" {
		at = h.positionOf(w)
	}
	w.quiet, w.changed = 0, false
	h.push(w, newQueued(Change{Kind: kind, Position: at}))
}

// In ticks, which are a second apart.
const (
	positionEvery = 15 // on a watch without changes
	feedLingers   = 30 // without work, so that short watches do not open a stream each
)

// tick queues positions, allows reads that brought nothing again, and drops idle feeds.
func (h *hub) tick() {
	for w := range h.watches {
		if w.quiet++; w.changed || w.quiet >= positionEvery {
			h.pushPosition(w, ChangePosition)
		}
	}
	h.evict()
	for id := range h.lagging {
		p := &h.partitions[id]
		for w, l := range p.lags {
			p.lags[w] = lag{seq: l.seq, until: l.until}
		}
		h.feedTo(h.source(id)).idle = 0
	}
	for node, f := range h.feeds {
		if f.idle++; f.followed > 0 {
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

// opened begins a new stream of f. The node knows nothing of earlier ones.
func (h *hub) opened(f *feed) {
	f.open, f.reading, f.number, f.filters, f.partitions = true, false, 0, set[keyfilter.Filter]{}, set[ring.PartitionID]{}
	for filter := range h.filters.All() {
		f.filters[filter] = struct{}{}
	}
	for id := range h.partitions {
		if h.partitions[id].feed == f {
			f.partitions[ring.PartitionID(id)] = struct{}{}
		}
	}
	signal(f.due)
}

func (f *feed) closed() { f.open, f.heard, f.filters, f.partitions = false, false, nil, nil }

// filtersAtOnce keeps a request below the limit of a message, also with the longest keys.
const filtersAtOnce = 1024

// request returns the next request of an open feed; nil: there is none.
func (h *hub) request(f *feed) *kringv1.FeedRequest {
	req := &kringv1.FeedRequest{Number: f.number}
	for filter := range f.filters {
		if len(req.Add)+len(req.Remove) == filtersAtOnce {
			return req // with the old number: the node does not know all filters yet
		}
		delete(f.filters, filter)
		m := &kringv1.FeedFilter{Key: []byte(filter.Key), Prefix: filter.Prefix, Values: filter.Values}
		if _, ok := h.filters.Get(filter); ok {
			req.Add = append(req.Add, m)
		} else {
			req.Remove = append(req.Remove, m)
		}
	}
	for id := range f.partitions {
		if p := &h.partitions[id]; p.feed == f {
			req.Follow = append(req.Follow, &kringv1.FeedPosition{Partition: uint32(id), Seq: p.seq})
		} else {
			req.Unfollow = append(req.Unfollow, uint32(id))
		}
	}
	clear(f.partitions)
	if !f.reading {
		req.Read = h.reads(f)
		f.reading = len(req.Read) > 0
	}
	if len(req.Add)+len(req.Remove)+len(req.Follow)+len(req.Unfollow)+len(req.Read) == 0 {
		return nil
	}
	f.number, req.Number = h.number, h.number
	return req
}

// reads chooses a lag of each partition that f must read. Every second read takes the oldest of several, so that one
// pass through the log collects many watches. The others take any, so that old watches do not hold up new ones.
func (h *hub) reads(f *feed) (reads []*kringv1.FeedPosition) {
	among := 1 + f.reads%2*15
	for id := range h.lagging {
		p := &h.partitions[id]
		if h.source(id) != f.node {
			continue
		}
		seq, found := uint64(unknownSeq), 0
		if len(p.lacking) > 0 {
			seq, found = p.missing, among
		}
		for _, l := range p.lags {
			if found == among {
				break
			} else if !l.waits {
				seq, found = min(seq, l.seq), found+1
			}
		}
		if found > 0 {
			reads = append(reads, &kringv1.FeedPosition{Partition: uint32(id), Seq: seq})
		}
	}
	return reads
}

// source returns the node from which to read the lags of a partition; empty: all in-sync replicas lack an entry.
func (h *hub) source(id ring.PartitionID) ring.NodeID {
	config, lacking := &h.table.Partitions[id], h.partitions[id].lacking
	if len(lacking) == 0 {
		return config.Primary.Node
	}
	for _, r := range config.InSync {
		if m := h.table.Member(r.Node); m != nil && m.State != ring.MemberDown && !slices.Contains(lacking, r.Node) {
			return r.Node
		}
	}
	return ""
}

// receive passes a node's response on to the watches.
func (h *hub) receive(f *feed, resp *kringv1.FeedResponse) {
	f.heard = true
	for _, r := range resp.GetRefused() {
		m := r.GetFilter()
		same, _ := h.filters.Get(keyfilter.Filter{Key: string(m.GetKey()), Prefix: m.GetPrefix(), Values: m.GetValues()})
		for w := range same {
			h.leave(w, kverr.New(r.GetError().GetCode(), r.GetError().GetMessage()))
		}
	}
	for _, run := range resp.GetRuns() {
		if id := ring.PartitionID(run.GetPartition()); int(id) < len(h.partitions) {
			h.receiveRun(f, resp, id, run)
		}
	}
	h.evict()
	if resp.GetRead() {
		f.reading, f.reads = false, f.reads+1
		h.wakeFeeds()
	}
}

func (h *hub) receiveRun(f *feed, resp *kringv1.FeedResponse, id ring.PartitionID, run *kringv1.FeedRun) {
	p := &h.partitions[id]
	follows := func() bool { return p.feed == f && resp.GetNumber() >= p.since }
	switch {
	case run.GetMissing():
		h.lacks(f.node, id, run.GetAfter())
		return
	case resp.GetRead():
		p.lacking = nil
	case follows() && run.GetAfter() != p.seq && p.seq != unknownSeq: // the primary has skipped entries that it lacks
		for w := range h.watches {
			if _, lags := p.lags[w]; !lags && w.covers(id) {
				h.leave(w, errBehind)
			}
		}
	}
	live := !resp.GetRead() && follows()
	continues := func(w *watch, l lag) bool { return w.entered <= resp.GetNumber() && run.GetAfter() <= l.seq }
	for _, m := range run.GetChanges() {
		h.deliver(m, func(w *watch) bool {
			if l, lags := p.lags[w]; lags {
				return continues(w, l) && l.seq < m.GetItem().GetVersion()
			}
			return live
		})
	}
	if live {
		p.seq, h.position = run.GetThrough(), ""
	}
	for w, l := range p.lags {
		if !continues(w, l) {
			continue
		}
		l.waits = l.seq >= run.GetThrough() && (l.waits || resp.GetRead() && l.seq == run.GetAfter())
		l.seq = max(l.seq, run.GetThrough())
		if p.lags[w] = l; l.seq != p.seq || l.seq == unknownSeq || l.seq < l.until || !follows() {
			continue
		}
		if h.endLag(w, id); w.lags == 0 && !w.synced {
			w.synced, w.until = true, ""
			h.pushPosition(w, ChangeSynced)
		}
	}
}

// deliver queues a change for the watches that select it and need it.
func (h *hub) deliver(m *kringv1.FeedChange, needs func(*watch) bool) {
	key := m.GetItem().GetKey()
	var plain, whole *queued
	h.filters.Match(key, func(same set[*watch]) {
		for w := range same {
			if !w.selects(key) || !needs(w) {
				continue
			}
			change := &plain
			if w.filter.Values {
				change = &whole
			}
			if *change == nil {
				*change = newQueued(changeOf(m, w.filter.Values))
			}
			w.changed = true
			h.push(w, *change)
		}
	})
}

func changeOf(m *kringv1.FeedChange, values bool) Change {
	c := Change{Kind: ChangePut, Item: itemOf(m.GetItem()), Expired: m.GetExpired()}
	switch {
	case m.GetDeleted():
		c.Kind, c.Value = ChangeDelete, nil
	case !values: // another watch may have asked for them
		c.Value, c.Attributes = nil, Attributes{Expires: c.Attributes.Expires}
	case c.Value == nil:
		c.Value = []byte{}
	}
	return c
}

// lacks notes that a node does not have the entries after seq. If no replica has them, the watches there begin again.
func (h *hub) lacks(node ring.NodeID, id ring.PartitionID, seq uint64) {
	p := &h.partitions[id]
	if p.lags == nil || node != h.source(id) || len(p.lacking) > 0 && seq != p.missing {
		return // an answer from before a change of the partition map
	}
	p.lacking, p.missing = append(p.lacking, node), seq
	if next := h.source(id); next != "" {
		h.feedTo(next)
		return
	}
	p.lacking = nil
	for w, l := range p.lags {
		if l.seq == seq {
			h.resets++
			h.leave(w, errReset)
		}
	}
}
