package replica

import (
	"sort"
	"time"

	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/ring"
)

// Exactly-once execution (rule 18). Every replica remembers the request IDs of a partition's newest entries, so that
// any new primary recognizes a retry. If it finds the request, it returns the first answer again. If not, it logs the
// request only if it would have found an earlier attempt. That is certain if the commit point that the client knew
// before its first attempt is not below partitionRequests.coversAfterSeq. An earlier attempt would stand in the log after that commit
// point, and every request after coversAfterSeq is remembered.
//
// The primary looks up first attempts only while the partition has an index, which the first retry creates. So without
// retries, an entry costs one append to a queue and no lookup.

// requestIDs remembers the requests of all partitions of a node, within common limits.
type requestIDs struct {
	retention   time.Duration // Config.RequestsFor
	maxCount    int           // Config.MaxRequests
	count       int           // requests in partition.requests, of all partitions
	attempts    attemptTracker
	sweepCursor int // index of the partition that sweep checked last
}

func newRequestIDs(cfg *Config) requestIDs {
	return requestIDs{
		retention: cfg.RequestsFor, maxCount: cfg.MaxRequests,
		attempts: attemptTracker{maxTracked: cfg.MaxAttempts, highest: make(map[entry.RequestID]highestAttempt)},
	}
}

// partitionRequests holds the requests of a partition's newest entries.
//
// Invariant: coversAfterSeq ≤ committed, or nothing was logged here since a snapshot.
type partitionRequests struct {
	recent         fifo[loggedRequest]
	coversAfterSeq uint64                     // every request logged after this entry is in recent
	index          map[entry.RequestID]uint64 // seqs; nil until a retry arrives
	indexedSeq     uint64                     // entries up to here are in index
	indexUsedAt    Time
}

// loggedRequest is the request of one entry, with the data for its answer.
type loggedRequest struct {
	id              entry.RequestID
	seq             uint64
	recordedAt      Time // when this replica learned of it, so that other clocks do not affect its age
	incrementResult int64
	existed         bool
}

// remember stores the request of e, the newest entry, and forgets old ones.
func (ids *requestIDs) remember(now Time, p *partition, e *entry.Entry) {
	if e.Request.IsZero() {
		return
	}
	p.requests.recent.push(loggedRequest{id: e.Request, seq: e.Seq, recordedAt: now, incrementResult: e.Number(), existed: e.Existed})
	ids.count++
	for ids.count > ids.maxCount && ids.forgetOldest(p) {
	}
	ids.forgetOld(now, p)
}

// forgetOld forgets requests that are older than Config.RequestsFor. It keeps the newest few, because a client that
// seldom uses p knows a commit point from before them. Those of all partitions take at most a quarter of the memory.
func (ids *requestIDs) forgetOld(now Time, p *partition) {
	recent, minRetained := &p.requests.recent, ids.maxCount/4/ring.MaxPartitions
	for recent.len() > minRetained && now-recent.at(0).recordedAt > Time(ids.retention) && ids.forgetOldest(p) {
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
	r.coversAfterSeq = max(r.coversAfterSeq, oldest.seq)
	r.unindex(&oldest)
	return true
}

// forgetAll empties what p remembers. It then covers only the entries above from.
func (ids *requestIDs) forgetAll(p *partition, from uint64) {
	ids.count -= p.requests.recent.len()
	p.requests = partitionRequests{coversAfterSeq: from}
}

func (r *partitionRequests) unindex(m *loggedRequest) {
	if m.seq <= r.indexedSeq && r.index[m.id] == m.seq {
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
	r.recent.truncate(n)
	r.indexedSeq = min(r.indexedSeq, seq)
}

// find looks up a remembered request. It first brings the index up to date.
func (r *partitionRequests) find(now Time, id entry.RequestID) (loggedRequest, bool) {
	if r.index == nil {
		r.index = make(map[entry.RequestID]uint64, r.recent.len())
		r.indexedSeq = 0
	}
	r.indexUsedAt = now
	n := r.recent.len()
	for i := r.firstIndexAfter(r.indexedSeq); i < n; i++ {
		m := r.recent.at(i)
		r.index[m.id], r.indexedSeq = m.seq, m.seq
	}
	seq, ok := r.index[id]
	if !ok {
		return loggedRequest{}, false
	}
	return *r.recent.at(r.firstIndexAfter(seq - 1)), true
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

// firstIndexAfter returns the index in recent of the first request above seq.
func (r *partitionRequests) firstIndexAfter(seq uint64) int {
	return sort.Search(r.recent.len(), func(i int) bool { return r.recent.at(i).seq > seq })
}

const (
	partitionsPerSweep = 64 // partitions checked per tick
	indexIdleTimeout   = 60 * Time(1e9)
)

// sweep releases memory that partitions no longer need for their requests. Each tick, it checks a few partitions.
func (ids *requestIDs) sweep(now Time, all []*partition) {
	ids.attempts.forgetOld(now)
	ids.attempts.order.shrink()
	for range min(partitionsPerSweep, len(all)) {
		ids.sweepCursor = (ids.sweepCursor + 1) % len(all)
		p := all[ids.sweepCursor]
		r := &p.requests
		ids.forgetOld(now, p)
		r.recent.shrink()
		if r.index != nil && now-r.indexUsedAt > indexIdleTimeout {
			r.index = nil
		}
	}
}
