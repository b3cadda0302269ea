package node

import (
	"slices"
	"sync/atomic"

	"github.com/kringdb/kring/node/replica"
	"github.com/kringdb/kring/node/store"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

// admit counts a request as in flight, or returns why the node refuses it. There are two counts:
//   - The stream counts every request, even a refused one, until its answer is sent. So a client that does not read its
//     answers is stopped by its own stream.
//   - The node counts only admitted requests, until they are answered. So a client that does not read its answers
//     cannot use up the limit that all clients share.
func (s *session) admit(r *request, req *kringv1.Request, partitions uint32) *kverr.Error {
	n := s.node
	r.bytes = sizeOf(req)
	onStream := s.inFlight.Add(1)
	switch {
	case n.draining.Load():
		return kverr.Retry(kverr.Unavailable, closedRetryAfter, "this node is stopping")
	case onStream > int64(n.cfg.MaxStreamInFlight):
		return kverr.Retry(kverr.Busy, busyRetryAfter, "this stream has too much in flight")
	}
	if s.caller != nil {
		if err := s.caller.check(req); err != nil {
			return kverr.As(err)
		}
	}
	if err := r.check(req, partitions); err != nil {
		return err
	}
	if req.Op == kringv1.Op_OP_TRANSACT && n.level() < ring.TransactionLevel {
		return kverr.Newf(kverr.UpgradeFirst, "node %s knows cluster level %d, and transactions need %d", n.cfg.ID, n.level(), ring.TransactionLevel)
	}
	if req.Op == kringv1.Op_OP_TOUCH && n.level() < ring.TouchLevel {
		return kverr.Newf(kverr.UpgradeFirst, "node %s knows cluster level %d, and a touch needs %d", n.cfg.ID, n.level(), ring.TouchLevel)
	}
	if stores(req) && n.cfg.Store.Full() {
		return kverr.Newf(kverr.DiskFull, "the disk of node %s is nearly full: nothing more is stored until there is space; deleting works",
			n.cfg.ID)
	}
	r.counted = true
	requests, bytes := n.inFlight.Add(1), n.inFlightBytes.Add(int64(r.bytes))
	if requests > int64(n.cfg.MaxInFlight) || bytes > int64(n.cfg.MaxInFlightBytes) && requests > 1 {
		return kverr.Retry(kverr.Busy, busyRetryAfter, "this node has too much in flight")
	}
	return nil
}

// discharge removes an answered request from the node's counts.
func (n *Node) discharge(r *request) {
	if !r.counted {
		return
	}
	r.counted = false
	n.inFlightBytes.Add(int64(-r.bytes))
	n.endOne(&n.inFlight)
}

// endOne lowers a count that must reach 0 before the node stops.
func (n *Node) endOne(count *atomic.Int64) {
	if count.Add(-1) == 0 && n.draining.Load() {
		wake(n.drained)
	}
}

// charge adds the bytes that a read has found to the request's count. It returns Busy if the node's limit is exceeded.
func (n *Node) charge(r *request, bytes int) *kverr.Error {
	r.bytes += bytes
	if n.inFlightBytes.Add(int64(bytes)) > int64(n.cfg.MaxInFlightBytes) && n.inFlight.Load() > 1 {
		return kverr.Retry(kverr.Busy, busyRetryAfter, "this node has too much in flight")
	}
	return nil
}

func fillRefusal(resp *kringv1.Response, err *kverr.Error) {
	resp.Code, resp.Message, resp.RetryAfterMillis = err.Code, err.Message, millis(err.RetryAfter)
}

// frameWork contains the events for the protocol from one frame of requests, or from a part of it.
type frameWork struct {
	reads     []replica.Read
	proposals []*replica.Propose
}

// prepare adds a request to b. For a read, it first reads the value from the store.
func (n *Node) prepare(b *frameWork, r *request, req *kringv1.Request, at replica.Time) {
	if isMutation(req.Op) {
		b.proposals = append(b.proposals, r.proposal(req, at))
		return
	}
	n.read(r, req)
	read := replica.Read{
		Token: r, Partition: ring.PartitionID(req.Partition), Epoch: ring.Epoch(req.Epoch), Deadline: deadline(req, at),
		ReadAt: at, Key: req.Key,
	}
	if a := r.response.Attributes; a != nil {
		read.ExpiresMillis = a.ExpiresUnixMillis
	}
	r.withoutValue = req.Op == kringv1.Op_OP_HEAD
	b.reads = append(b.reads, read)
}

// ask passes the reads and proposals in b to the protocol, and empties b.
func (n *Node) ask(b *frameWork) {
	if len(b.reads)+len(b.proposals) == 0 {
		return
	}
	n.reads.Add(uint64(len(b.reads)))
	n.writes.Add(uint64(len(b.proposals)))
	b.proposals = n.lookAhead(b.proposals)
	n.engine.do(func(t replica.Time, core *replica.Core) {
		for i := range b.reads {
			core.Step(t, &b.reads[i])
		}
		for _, p := range b.proposals {
			core.Step(t, p)
		}
	})
	for i := range b.reads {
		r := b.reads[i].Token.(*request)
		switch b.reads[i].Result {
		case replica.ReadAllowed:
			r.response.Committed, r.response.TtlMillis = b.reads[i].Committed, b.reads[i].TTLMillis
			r.sink.respond(r)
		case replica.ReadRefused:
			r.finish(&b.reads[i].Answer)
		case replica.ReadWaits:
		}
	}
	clear(b.reads)
	clear(b.proposals)
	b.reads, b.proposals = b.reads[:0], b.proposals[:0]
}

// lookAhead reads the state that the protocol needs to judge proposals, so that the protocol does not read the disk
// under its lock. The protocol uses this state only if nothing was applied to the partition in between.
//
// A small request can make the node read a large value. So these values count as bytes in flight. lookAhead refuses
// proposals above the limit, and returns the others.
func (n *Node) lookAhead(proposals []*replica.Propose) []*replica.Propose {
	wanted := false
	for _, p := range proposals {
		wanted = wanted || looksAhead(p)
	}
	if !wanted {
		return proposals
	}
	n.engine.mu.Lock()
	for _, p := range proposals {
		if !looksAhead(p) {
			continue
		}
		if mark, ok := n.engine.core.AppliedMark(p.Partition); ok {
			p.Ahead = &replica.Ahead{Mark: mark}
		}
	}
	n.engine.mu.Unlock()
	return slices.DeleteFunc(proposals, func(p *replica.Propose) bool {
		if p.Ahead == nil {
			return false
		}
		if err := n.readAhead(p); err != nil {
			p.Ahead = nil // the protocol reads again and returns the error
			return false
		}
		if !p.NeedsValue() {
			return false
		}
		r := p.Token.(*request)
		refusal := n.charge(r, len(p.Ahead.State.Value))
		if refusal != nil {
			p.Ahead = nil
			fillRefusal(&r.response, refusal)
			r.sink.respond(r)
		}
		return refusal != nil
	})
}

// readAhead fills p.Ahead from the store.
func (n *Node) readAhead(p *replica.Propose) (err error) {
	disk := diskReader{n.cfg.Store}
	switch {
	case len(p.Checks) > 0:
		p.Ahead.States, err = disk.states(p.Partition, p.Checks)
	case p.Judged():
		p.Ahead.State, err = disk.State(p.Partition, p.Entry.Key, p.NeedsValue())
	}
	if err != nil || p.Entry.Idempotency == nil {
		return err
	}
	kept, ok, err := disk.Kept(p.Partition, p.Entry.Idempotency.Key)
	if ok {
		p.Ahead.Kept = &kept
	}
	return err
}

func looksAhead(p *replica.Propose) bool { return p.Judged() || p.Entry.Idempotency != nil }

// read reads the applied state into the response. The protocol decides later whether the response may be sent.
func (n *Node) read(r *request, req *kringv1.Request) {
	var (
		v     store.Value
		size  int
		found bool
		err   error
	)
	p := ring.PartitionID(req.Partition)
	if req.Op == kringv1.Op_OP_HEAD {
		v, size, found, err = n.cfg.Store.Head(p, req.Key)
	} else {
		v, found, err = n.cfg.Store.Get(p, req.Key)
		size = len(v.Value)
	}
	resp := &r.response
	if err == nil && found {
		if refusal := n.charge(r, len(v.Value)); refusal != nil {
			fillRefusal(resp, refusal)
			return
		}
	}
	switch {
	case err != nil:
		fillError(resp, err)
	case !found:
		resp.Code = kverr.NotFound
	default:
		resp.Version, resp.Value, resp.ValueBytes = v.Version, v.Value, uint64(size)
		resp.Attributes = fromAttributes(&v.Attributes)
	}
}
