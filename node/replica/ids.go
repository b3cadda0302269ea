package replica

import (
	"sort"
	"time"

	"github.com/kringdb/kring/node/entry"
	"github.com/kringdb/kring/ring"
)

// Exactly-once execution (rule 18). Every replica remembers the request IDs of a partition's newest entries, so that
// any new primary recognizes a retry. If it finds the request, it returns the first answer again. If not, it logs the
// request only if it would have found an earlier attempt. That is certain if the commit point that the client knew
// before its first attempt is not below partitionRequests.from. An earlier attempt would stand in the log after that commit
// point, and every request after from is remembered.
//
// The primary looks up first attempts only while the partition has an index, which the first retry creates. So without
// retries, an entry costs one append to a queue and no lookup.

// requestIDs remembers the requests of all partitions of a node, within common limits.
type requestIDs struct {
	keptFor  time.Duration // Config.RequestsFor
	most     int           // Config.MaxRequests
	count    int           // in partition.requests, of all partitions
	attempts attempts
	swept    int // index of the partition that sweep checked last
}

func newRequestIDs(cfg *Config) requestIDs {
	return requestIDs{
		keptFor: cfg.RequestsFor, most: cfg.MaxRequests,
		attempts: attempts{most: cfg.MaxAttempts, highest: make(map[entry.RequestID]attemptMark)},
	}
}

// partitionRequests holds the requests of a partition's newest entries.
//
// Invariant: from ≤ committed, or nothing was logged here since a snapshot.
type partitionRequests struct {
	recent  fifo[requestMark]
	from    uint64                     // every request logged after this entry is in recent
	index   map[entry.RequestID]uint64 // seqs; nil until a retry arrives
	indexed uint64                     // entries up to here are in index
	usedAt  Time                       // last use of index
}

// requestMark is the request of one entry, with the data for its answer.
type requestMark struct {
	id      entry.RequestID
	seq     uint64
	at      Time // when this replica learned of it, so that other clocks do not affect its age
	number  int64
	existed bool
}

// remember stores the request of e, the newest entry, and forgets old ones.
func (ids *requestIDs) remember(now Time, p *partition, e *entry.Entry) {
	if e.Request.IsZero() {
		return
	}
	p.requests.recent.push(requestMark{id: e.Request, seq: e.Seq, at: now, number: e.Number(), existed: e.Existed})
	ids.count++
	for ids.count > ids.most && ids.forgetOldest(p) {
	}
	ids.forgetOld(now, p)
}

// forgetOld forgets requests that are older than Config.RequestsFor. It keeps the newest few, because a client that
// seldom uses p knows a commit point from before them. Those of all partitions take at most a quarter of the memory.
func (ids *requestIDs) forgetOld(now Time, p *partition) {
	recent, least := &p.requests.recent, ids.most/4/ring.MaxPartitions
	for recent.len() > least && now-recent.at(0).at > Time(ids.keptFor) && ids.forgetOldest(p) {
	}
}

// forgetOldest forgets p's oldest request. It returns false if there is none, or if its entry is not applied and could
// still be truncated.
func (ids *requestIDs) forgetOldest(p *partition) bool {
	r := &p.requests
	oldest, ok := r.recent.peek()
	if !ok || oldest.seq > p.applied {
		return false
	}
	r.recent.pop()
	ids.count--
	r.from = max(r.from, oldest.seq)
	r.unindex(&oldest)
	return true
}

// forgetAll empties what p remembers. It then covers only the entries above from.
func (ids *requestIDs) forgetAll(p *partition, from uint64) {
	ids.count -= p.requests.recent.len()
	p.requests = partitionRequests{from: from}
}

func (r *partitionRequests) unindex(m *requestMark) {
	if m.seq <= r.indexed && r.index[m.id] == m.seq {
		delete(r.index, m.id)
	}
}

// forgetAbove forgets the requests of the entries above seq, which were truncated.
func (ids *requestIDs) forgetAbove(p *partition, seq uint64) {
	r := &p.requests
	n := r.recent.len()
	for ; n > 0 && r.recent.at(n-1).seq > seq; n-- {
		r.unindex(r.recent.at(n - 1))
		ids.count--
	}
	r.recent.cut(n)
	r.indexed = min(r.indexed, seq)
}

// find looks up a remembered request. It first brings the index up to date.
func (r *partitionRequests) find(now Time, id entry.RequestID) (requestMark, bool) {
	if r.index == nil {
		r.index = make(map[entry.RequestID]uint64, r.recent.len())
		r.indexed = 0
	}
	r.usedAt = now
	n := r.recent.len()
	for i := r.after(r.indexed); i < n; i++ {
		m := r.recent.at(i)
		r.index[m.id], r.indexed = m.seq, m.seq
	}
	seq, ok := r.index[id]
	if !ok {
		return requestMark{}, false
	}
	return *r.recent.at(r.after(seq - 1)), true
}

// isRecent reports whether a request is among the newest in the log. It needs no index, because the predecessor of a
// pipelined write is nearly always the last request.
func (r *partitionRequests) isRecent(id entry.RequestID) bool {
	const maxSearched = 1024
	for i := r.recent.len() - 1; i >= max(r.recent.len()-maxSearched, 0); i-- {
		if r.recent.at(i).id == id {
			return true
		}
	}
	return false
}

// after returns the index in recent of the first mark above seq.
func (r *partitionRequests) after(seq uint64) int {
	return sort.Search(r.recent.len(), func(i int) bool { return r.recent.at(i).seq > seq })
}

const (
	requestSweep = 64             // partitions checked per tick
	indexKept    = 60 * Time(1e9) // after the last use of the index
)

// sweep releases memory that partitions no longer need for their requests. Each tick, it checks a few partitions.
func (ids *requestIDs) sweep(now Time, all []*partition) {
	ids.attempts.forgetOld(now)
	ids.attempts.order.release()
	for range min(requestSweep, len(all)) {
		ids.swept = (ids.swept + 1) % len(all)
		p := all[ids.swept]
		r := &p.requests
		ids.forgetOld(now, p)
		r.recent.release()
		if r.index != nil && now-r.usedAt > indexKept {
			r.index = nil
		}
	}
}
