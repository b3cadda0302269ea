package client

import (
	"slices"

	"github.com/kringdb/kring/internal/keyfilter"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

// This is the hub's side of a feed: the requests that it makes, and what it does with the responses.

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
			} else if !l.rests && l.seq != unknownSeq {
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
			if _, lags := p.lags[w.group]; !lags && !w.group.waits() && w.covers(id) {
				h.leave(w, errBehind)
			}
		}
	}
	live := !resp.GetRead() && follows()
	continues := func(g *group, l lag) bool { return g.entered <= resp.GetNumber() && run.GetAfter() <= l.seq }
	for _, m := range run.GetChanges() {
		h.deliver(m, func(g *group) bool {
			if l, lags := p.lags[g]; lags {
				return continues(g, l) && l.seq < m.GetItem().GetVersion()
			}
			return live && !g.waits()
		})
	}
	if h.moves++; live {
		p.seq = run.GetThrough()
	}
	for g, l := range p.lags {
		if !continues(g, l) {
			continue
		}
		l.rests = l.seq >= run.GetThrough() && (l.rests || resp.GetRead() && l.seq == run.GetAfter())
		l.seq = max(l.seq, run.GetThrough())
		if p.lags[g] = l; l.seq == p.seq && l.seq != unknownSeq && l.seq >= l.until && follows() {
			h.endLag(g, id)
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
