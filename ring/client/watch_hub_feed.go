package client

import (
	"maps"
	"slices"

	"github.com/kringdb/kring/internal/keyfilter"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

// This is the hub's side of a feed: the requests that it makes, and what it does with the responses.

// opened begins a new stream of f. The node knows nothing of earlier ones.
func (h *hub) opened(f *feed) {
	f.open, f.reading, f.generation, f.filters, f.partitions = true, false, 0, set[keyfilter.Filter]{}, set[ring.PartitionID]{}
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
	req := &kringv1.FeedRequest{Number: f.generation}
	for filter := range f.filters {
		if len(req.Add)+len(req.Remove) == filtersAtOnce {
			return req // with the old generation: the node does not know all filters yet
		}
		delete(f.filters, filter)
		m := &kringv1.FeedFilter{Key: []byte(filter.Key), Prefix: filter.Prefix, Values: filter.Values}
		if _, ok := h.filters.Get(filter); ok {
			req.Add = append(req.Add, m)
		} else {
			req.Remove = append(req.Remove, m)
		}
	}
	for _, id := range slices.Sorted(maps.Keys(f.partitions)) {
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
	f.generation, req.Number = h.generation, h.generation
	return req
}

// reads chooses a lag of each partition that f must read. Every second read takes the oldest, so that one pass through the
// log collects many watches. The others take the newest, so that old watches do not hold up new ones.
func (h *hub) reads(f *feed) (reads []*kringv1.FeedPosition) {
	oldest := f.reads%2 == 1
	for _, id := range slices.Sorted(maps.Keys(h.lagging)) {
		if h.source(id) != f.node {
			continue
		}
		if seq := h.partitions[id].nextRead(oldest); seq != unknownSeq {
			reads = append(reads, &kringv1.FeedPosition{Partition: uint32(id), Seq: seq})
		}
	}
	return reads
}

// nextRead returns the position after which the hub reads next; unknownSeq: no lag needs a read.
func (p *watched) nextRead(oldest bool) uint64 {
	if len(p.lacking) > 0 {
		return p.missing
	}
	seq := uint64(unknownSeq)
	for _, l := range p.lags {
		if !l.rests && l.seq != unknownSeq && (seq == unknownSeq || (l.seq < seq) == oldest) {
			seq = l.seq
		}
	}
	return seq
}

// source returns the node from which to read the lags of a partition; empty: all in-sync replicas lack an entry.
//
// A replica that is down comes last. It returns or leaves the in-sync set. It may be the only one with the entry, for
// example if the primary has started on an old copy of its directory.
func (h *hub) source(id ring.PartitionID) (down ring.NodeID) {
	config, lacking := &h.table.Partitions[id], h.partitions[id].lacking
	if len(lacking) == 0 {
		return config.Primary.Node
	}
	for _, r := range config.InSync {
		if slices.Contains(lacking, r.Node) {
			continue
		}
		if m := h.table.Member(r.Node); m != nil && m.State != ring.MemberDown {
			return r.Node
		}
		down = r.Node
	}
	return down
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

// receiveRun handles the changes of one partition after run.After, up to run.Through. A run is one of four kinds:
//
//   - missing: the node does not have the entries that a read has asked for.
//   - read: it answers a read, and serves only lags.
//   - live: it comes from the feed that follows the partition. It serves the watches in step, and lags too.
//   - late: it comes from a feed that followed the partition earlier. Its entries are still valid, so it serves lags.
func (h *hub) receiveRun(f *feed, resp *kringv1.FeedResponse, id ring.PartitionID, run *kringv1.FeedRun) {
	if run.GetMissing() {
		h.lacks(f.node, id, run.GetAfter())
		return
	}
	p := &h.partitions[id]
	r := arrival{FeedRun: run, generation: resp.GetNumber(), read: resp.GetRead()}
	if r.read {
		p.lacking = nil
	}
	if !r.read && p.followedBy(f, r) && p.seq != unknownSeq && run.GetAfter() != p.seq {
		h.skipped(id)
	}
	live := !r.read && p.followedBy(f, r) // after skipped, which may have removed the partition's last watch
	for _, m := range run.GetChanges() {
		h.deliver(m, func(g *group) bool {
			if l, lags := p.lags[g]; lags {
				return r.continues(g, l) && l.seq < m.GetItem().GetVersion()
			}
			return live && !g.waits()
		})
	}
	h.positionVersion++
	if live {
		p.seq = run.GetThrough()
	}
	for g, l := range p.lags {
		if !r.continues(g, l) {
			continue
		}
		l = r.advance(l)
		p.lags[g] = l
		// Only the following feed orders this run with the live ones. In another feed, a live run without the group's changes
		// could still be in flight.
		if l.seq == p.seq && l.seq != unknownSeq && l.seq >= l.until && p.followedBy(f, r) {
			h.endLag(g, id)
		}
	}
}

// arrival is a run with the facts of its response.
type arrival struct {
	*kringv1.FeedRun
	generation uint64
	read       bool
}

// followedBy reports whether a run comes from the partition's feed, after its node has learned to follow the partition.
func (p *watched) followedBy(f *feed, r arrival) bool { return p.feed == f && r.generation >= p.since }

// continues reports whether the run has all changes of a group from its lag on: the node knew the group's filters, and no
// entry lies between the lag and the run.
func (r arrival) continues(g *group, l lag) bool {
	return g.entered <= r.generation && r.GetAfter() <= l.seq
}

// advance returns a lag after a run that continues it. If a read from exactly this lag has brought nothing, the lag rests.
func (r arrival) advance(l lag) lag {
	if r.GetThrough() > l.seq {
		return lag{seq: r.GetThrough(), until: l.until}
	}
	l.rests = l.rests || r.read && l.seq == r.GetAfter()
	return l
}

// skipped handles a primary that continues after a gap, because it lacks the entries. The watches in step would miss
// them. So they leave with their positions, and enter again with a lag. Another replica may then have the entries.
func (h *hub) skipped(id ring.PartitionID) {
	for w := range h.watches {
		if _, lags := h.partitions[id].lags[w.group]; !lags && !w.group.waits() && w.covers(id) {
			h.leave(w, errBehind)
		}
	}
}

// deliver queues a change for the watches that select it and need it.
func (h *hub) deliver(m *kringv1.FeedChange, needs func(*group) bool) {
	key := m.GetItem().GetKey()
	var plain, whole *queued
	h.filters.Match(key, func(same set[*watch]) {
		for w := range same {
			if !w.selects(key) || !needs(w.group) || !m.GetDeleted() && w.page.listsLater(key) {
				continue
			}
			// The listing of the present state omits keys that have changed meanwhile, so it needs their renewals.
			if m.GetRenewal() && w.skipsRenewals && w.page == nil {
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
	for g, l := range p.lags {
		if l.seq == seq {
			h.resetGroup(g)
		}
	}
}
