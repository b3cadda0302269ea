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

// onStreamOpened begins a new stream of f. The node knows nothing of earlier ones.
func (h *watchHub) onStreamOpened(f *feed) {
	f.open, f.readInFlight, f.generation, f.dirtyFilters, f.dirtyPartitions = true, false, 0, set[keyfilter.Filter]{}, set[ring.PartitionID]{}
	for filter := range h.filters.All() {
		f.dirtyFilters[filter] = struct{}{}
	}
	for id := range h.partitions {
		if h.partitions[id].feed == f {
			f.dirtyPartitions[ring.PartitionID(id)] = struct{}{}
		}
	}
	signal(f.wakeCh)
}

func (f *feed) markClosed() {
	f.open, f.responded, f.dirtyFilters, f.dirtyPartitions = false, false, nil, nil
}

// maxFiltersPerRequest keeps a request below the limit of a message, also with the longest keys.
const maxFiltersPerRequest = 1024

// nextRequest returns the next request of an open feed; nil: there is none.
func (h *watchHub) nextRequest(f *feed) *kringv1.FeedRequest {
	req := &kringv1.FeedRequest{Number: f.generation}
	for filter := range f.dirtyFilters {
		if len(req.Add)+len(req.Remove) == maxFiltersPerRequest {
			return req // keep the old generation: the node does not know all filters yet
		}
		delete(f.dirtyFilters, filter)
		m := &kringv1.FeedFilter{Key: []byte(filter.Key), Prefix: filter.Prefix, Values: filter.Values}
		if _, ok := h.filters.Get(filter); ok {
			req.Add = append(req.Add, m)
		} else {
			req.Remove = append(req.Remove, m)
		}
	}
	for _, id := range slices.Sorted(maps.Keys(f.dirtyPartitions)) {
		if p := &h.partitions[id]; p.feed == f {
			req.Follow = append(req.Follow, &kringv1.FeedPosition{Partition: uint32(id), Seq: p.seq})
		} else {
			req.Unfollow = append(req.Unfollow, uint32(id))
		}
	}
	clear(f.dirtyPartitions)
	if !f.readInFlight {
		req.Read = h.catchUpReads(f)
		f.readInFlight = len(req.Read) > 0
	}
	if len(req.Add)+len(req.Remove)+len(req.Follow)+len(req.Unfollow)+len(req.Read) == 0 {
		return nil
	}
	f.generation, req.Number = h.generation, h.generation
	return req
}

// catchUpReads chooses a cursor of each partition that f must read. Every second read takes the oldest, so that one
// pass through the log collects many watches. The others take the newest, so that old watches do not hold up new ones.
func (h *watchHub) catchUpReads(f *feed) (reads []*kringv1.FeedPosition) {
	oldest := f.readCount%2 == 1
	for _, id := range slices.Sorted(maps.Keys(h.laggingPartitions)) {
		if h.catchUpSource(id) != f.node {
			continue
		}
		if seq := h.partitions[id].nextReadSeq(oldest); seq != unknownSeq {
			reads = append(reads, &kringv1.FeedPosition{Partition: uint32(id), Seq: seq})
		}
	}
	return reads
}

// nextReadSeq returns the position after which the hub reads next; unknownSeq: no cursor needs a read.
func (p *watchedPartition) nextReadSeq(oldest bool) uint64 {
	if len(p.nodesMissingEntries) > 0 {
		return p.missingAfterSeq
	}
	seq := uint64(unknownSeq)
	for _, l := range p.cursors {
		if !l.pausedUntilTick && l.seq != unknownSeq && (seq == unknownSeq || (l.seq < seq) == oldest) {
			seq = l.seq
		}
	}
	return seq
}

// catchUpSource returns the node from which to read the cursors of a partition; empty: all in-sync replicas lack an
// entry.
//
// A replica that is down comes last. It returns or leaves the in-sync set. It may be the only one with the entry, for
// example if the primary has started on an old copy of its directory.
func (h *watchHub) catchUpSource(id ring.PartitionID) (down ring.NodeID) {
	config, lacking := &h.table.Partitions[id], h.partitions[id].nodesMissingEntries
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
func (h *watchHub) receive(f *feed, resp *kringv1.FeedResponse) {
	f.responded = true
	for _, r := range resp.GetRefused() {
		m := r.GetFilter()
		same, _ := h.filters.Get(keyfilter.Filter{Key: string(m.GetKey()), Prefix: m.GetPrefix(), Values: m.GetValues()})
		for w := range same {
			h.removeWatch(w, kverr.New(r.GetError().GetCode(), r.GetError().GetMessage()))
		}
	}
	for _, run := range resp.GetRuns() {
		if id := ring.PartitionID(run.GetPartition()); int(id) < len(h.partitions) {
			h.receiveRun(f, resp, id, run)
		}
	}
	h.evictSlowWatches()
	if resp.GetRead() {
		f.readInFlight, f.readCount = false, f.readCount+1
		h.wakeFeeds()
	}
}

// receiveRun handles the changes of one partition after run.After, up to run.Through. A run is one of four kinds:
//
//   - missing: the node does not have the entries that a read has asked for.
//   - read: it answers a read, and serves only cursors.
//   - live: it comes from the feed that follows the partition. It serves the watches in step, and cursors too.
//   - late: it comes from a feed that followed the partition earlier. Its entries are still valid, so it serves
//     cursors.
func (h *watchHub) receiveRun(f *feed, resp *kringv1.FeedResponse, id ring.PartitionID, run *kringv1.FeedRun) {
	if run.GetMissing() {
		h.handleMissingEntries(f.node, id, run.GetAfter())
		return
	}
	p := &h.partitions[id]
	r := receivedRun{FeedRun: run, generation: resp.GetNumber(), isCatchUp: resp.GetRead()}
	if r.isCatchUp {
		p.nodesMissingEntries = nil
	}
	if !r.isCatchUp && p.isFromCurrentFeed(f, r) && p.seq != unknownSeq && run.GetAfter() != p.seq {
		h.handleGap(id)
	}
	// This must follow handleGap, which may have removed the partition's last watch.
	live := !r.isCatchUp && p.isFromCurrentFeed(f, r)
	for _, m := range run.GetChanges() {
		h.deliver(m, func(g *catchUpGroup) bool {
			if l, lags := p.cursors[g]; lags {
				return r.continuesCursor(g, l) && l.seq < m.GetItem().GetVersion()
			}
			return live && !g.isPending()
		})
	}
	h.positionVersion++
	if live {
		p.seq = run.GetThrough()
	}
	for g, l := range p.cursors {
		if !r.continuesCursor(g, l) {
			continue
		}
		l = r.advance(l)
		p.cursors[g] = l
		// Only the following feed orders this run with the live ones. In another feed, a live run without the group's changes
		// could still be in flight.
		if l.seq == p.seq && l.seq != unknownSeq && l.seq >= l.stateCompleteSeq && p.isFromCurrentFeed(f, r) {
			h.removeCursor(g, id)
		}
	}
}

// receivedRun is a run with the facts of its response.
type receivedRun struct {
	*kringv1.FeedRun
	generation uint64
	isCatchUp  bool
}

// isFromCurrentFeed reports whether a run comes from the partition's feed, after its node has learned to follow the partition.
func (p *watchedPartition) isFromCurrentFeed(f *feed, r receivedRun) bool {
	return p.feed == f && r.generation >= p.feedGeneration
}

// continuesCursor reports whether the run has all changes of a group from its cursor on: the node knew the group's
// filters, and no entry lies between the cursor and the run.
func (r receivedRun) continuesCursor(g *catchUpGroup, l catchUpCursor) bool {
	return g.startGeneration <= r.generation && r.GetAfter() <= l.seq
}

// advance returns a cursor after a run that continues it. If a read from exactly this cursor has brought nothing, the
// cursor pauses.
func (r receivedRun) advance(l catchUpCursor) catchUpCursor {
	if r.GetThrough() > l.seq {
		return catchUpCursor{seq: r.GetThrough(), stateCompleteSeq: l.stateCompleteSeq}
	}
	l.pausedUntilTick = l.pausedUntilTick || r.isCatchUp && l.seq == r.GetAfter()
	return l
}

// handleGap handles a primary that continues after a gap, because it lacks the entries. The watches in step would miss
// them. So they leave with their positions, and enter again with a cursor. Another replica may then have the entries.
func (h *watchHub) handleGap(id ring.PartitionID) {
	for w := range h.watches {
		if _, lags := h.partitions[id].cursors[w.group]; !lags && !w.group.isPending() && w.coversPartition(id) {
			h.removeWatch(w, errWatchBehind)
		}
	}
}

// deliver queues a change for the watches that select it and need it.
func (h *watchHub) deliver(m *kringv1.FeedChange, needs func(*catchUpGroup) bool) {
	key := m.GetItem().GetKey()
	var plain, whole *queuedChange
	h.filters.Match(key, func(same set[*watch]) {
		for w := range same {
			if !w.inKeyRange(key) || !needs(w.group) || !m.GetDeleted() && w.stateCursor.notYetListed(key) {
				continue
			}
			// The listing of the present state omits keys that have changed meanwhile, so it needs their renewals.
			if m.GetRenewal() && w.skipsRenewals && w.stateCursor == nil {
				continue
			}
			change := &plain
			if w.filter.Values {
				change = &whole
			}
			if *change == nil {
				*change = newQueuedChange(changeOf(m, w.filter.Values))
			}
			w.changedSincePosition = true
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

// handleMissingEntries records that a node does not have the entries after seq. If no replica has them, the watches
// there begin again.
func (h *watchHub) handleMissingEntries(node ring.NodeID, id ring.PartitionID, seq uint64) {
	p := &h.partitions[id]
	if p.cursors == nil || node != h.catchUpSource(id) || len(p.nodesMissingEntries) > 0 && seq != p.missingAfterSeq {
		return // an answer from before a change of the partition map
	}
	p.nodesMissingEntries, p.missingAfterSeq = append(p.nodesMissingEntries, node), seq
	if next := h.catchUpSource(id); next != "" {
		h.getOrCreateFeed(next)
		return
	}
	p.nodesMissingEntries = nil
	for g, l := range p.cursors {
		if l.seq == seq {
			h.resetGroup(g)
		}
	}
}
