package node

import (
	"errors"
	"sync/atomic"
	"time"

	"github.com/kringdb/kring/internal/clusterlevel"
	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/node/internal/fence"
	"github.com/kringdb/kring/node/internal/replica"
	"github.com/kringdb/kring/node/internal/wire"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

// This file follows a request through the node: admit counts it, validate checks it, prepareRequest and submitBatch
// pass it to the protocol. prefetch.go reads what the protocol needs, and response.go writes the answer.

// request is one request until it is answered. It is also the protocol's token for it.
type request struct {
	sink            responseSink
	req             *kringv1.Request // nil after the answer, so that an unsent answer keeps no frame in memory
	response        kringv1.Response // a read's value waits here until the protocol allows the answer
	inFlightBytes   int              // bytes that the node counts as in flight
	countedInFlight bool             // the node counts this request as in flight
	responseBytes   int              // size of the encoded response, once it is answered
	mutation        *mutation        // nil for a read
	fencePermit     *fence.Permit    // an admitted write holds it
	fenceErr        error            // the answer to a write unless it is a repeat; nil: the fence admits it

	withoutValue  bool // a read that returns only the length of the value
	waitedForDisk bool // a read that has left its frame to wait for the disk

	directClientRequests int32        // requests of a Go client that this one's latency stands for; 0: a gateway has sent it
	arrivedAt            replica.Time // 0: the latency of this request is not measured
	inFlightAtArrival    int64        // requests that the node had in flight when this one arrived
}

// mutation is what the node asks the protocol to log.
type mutation struct {
	propose     replica.Propose
	entry       entry.Entry
	idempotency entry.Idempotency // used by entry if the request has an idempotency key
	// stateOrder has the index in the response of each state, if the transaction spans several partitions.
	stateOrder []int
}

// responseSink takes the answer of a request.
type responseSink interface {
	respond(r *request) // queues the answer
	wakeWriter()        // must be called after one or more calls of respond
}

// admit counts a request as in flight, or returns why the node refuses it. There are two counts:
//   - The stream counts every request, even a refused one, until its answer is sent. So a client that does not read its
//     answers is stopped by its own stream.
//   - The node counts only admitted requests, until they are answered. So a client that does not read its answers
//     cannot use up the limit that all clients share.
//
// The limits are in Config: by default 4,096 requests on a stream, and 16,384 or 64 MiB on the node.
func (s *session) admit(r *request, req *kringv1.Request, partitions uint32) *kverr.Error {
	n := s.node
	r.inFlightBytes = requestBytes(req)
	onStream := s.inFlight.Add(1)
	switch {
	case n.draining.Load():
		return kverr.Retry(kverr.Unavailable, wire.RetryAfter, "this node is stopping")
	case onStream > int64(n.cfg.MaxStreamInFlight):
		return kverr.Retry(kverr.Busy, busyRetryAfter, "this stream has too much in flight")
	}
	if s.caller != nil {
		if err := s.caller.authorize(req); err != nil {
			return kverr.As(err)
		}
	}
	n.addDefaultTTLs(req)
	if err := r.validate(req, partitions); err != nil {
		return err
	}
	if partitions == 0 && req.Op == kringv1.Op_OP_TRANSACT {
		return wire.ErrNoMap // validate could not split the keys by partition
	}
	if t := n.table.Load(); len(answerOf(req)) > 0 && (t == nil || t.Settings.Level < clusterlevel.WriteOptions) {
		return kverr.Newf(kverr.UpgradeFirst, "stored answers need cluster level %d", clusterlevel.WriteOptions)
	}
	if req.Op == kringv1.Op_OP_TOUCH {
		r.mutation.entry.Renewal = true
	}
	if isMutation(req.Op) && (req.Op != kringv1.Op_OP_TRANSACT || transactionWrites(req)) && !fence.Exempt(req) {
		var refusal *kverr.Error
		if r.fencePermit, refusal = n.fence.AdmitWrite(req.Fence); refusal != nil {
			if refusal.Code != kverr.ReadOnly || !fence.MayBeRetry(req) {
				return refusal
			}
			r.fenceErr = refusal
		}
	}
	if refusal := n.fence.CheckRanges(req, r.fencePermit); refusal != nil && r.fenceErr == nil {
		return refusal
	}
	if full := n.diskReader().nodeWithoutSpace(r, req); full != "" && r.fenceErr == nil {
		return kverr.Newf(kverr.DiskFull, "the disk of node %s is nearly full: nothing more is stored until there is space; deleting works", full)
	}
	if err := n.overload.admitWrite(req, s.ages.latest, n.inFlight.Load()); err != nil {
		return err
	}
	r.countedInFlight = true
	requests, bytes := n.inFlight.Add(1), n.inFlightBytes.Add(int64(r.inFlightBytes))
	r.inFlightAtArrival = requests - 1
	if requests > int64(n.cfg.MaxInFlight) || bytes > int64(n.cfg.MaxInFlightBytes) && requests > 1 {
		return kverr.Retry(kverr.Busy, busyRetryAfter, "this node has too much in flight")
	}
	return nil
}

// releaseInFlight removes an answered request from the node's counts.
func (n *Node) releaseInFlight(r *request) {
	r.fencePermit.Release()
	r.fencePermit = nil
	if !r.countedInFlight {
		return
	}
	r.countedInFlight = false
	n.inFlightBytes.Add(int64(-r.inFlightBytes))
	n.decrementAndSignalDrain(&n.inFlight)
}

// decrementAndSignalDrain lowers a count that must reach 0 before the node stops.
func (n *Node) decrementAndSignalDrain(count *atomic.Int64) {
	if count.Add(-1) == 0 && n.draining.Load() {
		wake(n.drained)
	}
}

// chargeInFlightBytes adds the bytes that a read has found to the request's count. It returns Busy if the node's limit is exceeded.
func (n *Node) chargeInFlightBytes(r *request, bytes int) *kverr.Error {
	r.inFlightBytes += bytes
	if n.inFlightBytes.Add(int64(bytes)) > int64(n.cfg.MaxInFlightBytes) && n.inFlight.Load() > 1 {
		return kverr.Retry(kverr.Busy, busyRetryAfter, "this node has too much in flight")
	}
	return nil
}

// refuse answers r with an error.
func (r *request) refuse(err *kverr.Error) {
	fillRefusal(&r.response, err)
	r.sink.respond(r)
}

func fillRefusal(resp *kringv1.Response, err *kverr.Error) {
	resp.Code, resp.Message, resp.RetryAfterMillis = err.Code, err.Message, millis(err.RetryAfter)
}

func isMutation(op kringv1.Op) bool {
	return op == kringv1.Op_OP_PUT || op == kringv1.Op_OP_DELETE || op == kringv1.Op_OP_INCREMENT || op == kringv1.Op_OP_TOUCH ||
		op == kringv1.Op_OP_TRANSACT
}

// validate returns an error for a request that no node would serve.
func (r *request) validate(req *kringv1.Request, partitions uint32) *kverr.Error {
	switch {
	case len(req.Key) == 0:
		return kverr.New(kverr.BadRequest, "a key has at least one byte")
	case len(req.Key) > ring.MaxKeyBytes:
		return kverr.Newf(kverr.KeyTooLong, "the key has %d bytes, the most is %d", len(req.Key), ring.MaxKeyBytes)
	case len(req.Value) > MaxValueBytes:
		return kverr.Newf(kverr.ValueTooLarge, "the value has %d bytes, the most is %d", len(req.Value), MaxValueBytes)
	case len(req.AfterRequestId) != 0 && len(req.AfterRequestId) != len(entry.RequestID{}):
		return kverr.New(kverr.BadRequest, "the id of the preceding request must have 16 bytes")
	case partitions != 0 && uint32(ring.PartitionOf(req.Key, partitions)) != req.Partition:
		return kverr.Newf(kverr.BadRequest, "the key does not belong to partition %d", req.Partition)
	}
	switch req.Op {
	case kringv1.Op_OP_GET, kringv1.Op_OP_HEAD:
		return nil
	case kringv1.Op_OP_PUT, kringv1.Op_OP_DELETE, kringv1.Op_OP_INCREMENT, kringv1.Op_OP_TOUCH:
		return r.validateMutation(req)
	case kringv1.Op_OP_TRANSACT:
		return r.validateTransaction(req, partitions)
	}
	return kverr.Newf(kverr.BadRequest, "operation %d is not known here", req.Op)
}

func (r *request) validateMutation(req *kringv1.Request) *kverr.Error {
	e := &r.mutation.entry
	switch {
	case len(req.RequestId) != len(entry.RequestID{}):
		return kverr.New(kverr.BadRequest, "a mutation carries a request id of 16 bytes")
	case (req.Op == kringv1.Op_OP_INCREMENT || req.Op == kringv1.Op_OP_TOUCH) && hasMoreThanExpiry(req):
		return kverr.New(kverr.BadRequest, "an increment or a touch carries no value, and no attribute but an expiry")
	case req.Op == kringv1.Op_OP_DELETE && req.TtlMillis != 0:
		return kverr.New(kverr.BadRequest, "a delete carries no time to live")
	case len(req.IdempotencyKey) == 0 && len(req.IdempotencyHash) != 0:
		return kverr.New(kverr.BadRequest, "a hash without an idempotency key")
	}
	e.Key = req.Key
	e.Op = entry.OpPut
	if req.Op == kringv1.Op_OP_DELETE {
		e.Op = entry.OpDelete
	} else {
		if req.Op == kringv1.Op_OP_PUT {
			e.Value = req.Value
		}
		e.Attributes = wire.ToAttributes(req.Attributes)
		if req.TtlMillis != 0 {
			e.Attributes.ExpiresMillis = req.TtlMillis // the protocol replaces the duration with a time
		}
	}
	r.setIdempotency(req)
	if err := e.Validate(); err != nil {
		return kverr.New(kverr.BadRequest, err.Error())
	}
	return nil
}

// hasMoreThanExpiry reports whether a request has a value to store, or an attribute besides its expiry.
func hasMoreThanExpiry(req *kringv1.Request) bool {
	a := req.Attributes
	hasValue := len(req.Value) > len(answerOf(req))
	return hasValue || len(a.GetContentType())+len(a.GetContentEncoding())+len(a.GetMetadata()) > 0
}

// answerOf returns the bytes that the sender wants back if it repeats the request; see entry.Idempotency.
func answerOf(req *kringv1.Request) []byte {
	if len(req.IdempotencyKey) == 0 || req.Op == kringv1.Op_OP_PUT {
		return nil
	}
	return req.Value
}

func (r *request) setIdempotency(req *kringv1.Request) {
	if len(req.IdempotencyKey) != 0 {
		r.mutation.idempotency = entry.Idempotency{Key: req.IdempotencyKey, Hash: req.IdempotencyHash}
		r.mutation.idempotency.Answer = answerOf(req)
		r.mutation.entry.Idempotency = &r.mutation.idempotency
	}
}

// deadline returns when a request that arrived at t times out.
func deadline(req *kringv1.Request, t replica.Time) replica.Time {
	d := time.Duration(req.TimeoutMillis) * time.Millisecond
	if d == 0 {
		d = defaultTimeout
	}
	return t + replica.Time(min(d, maxTimeout))
}

// proposal returns the protocol's event for a mutation. The entry keeps the request's byte slices, which alias the
// frame.
func (r *request) proposal(req *kringv1.Request, at replica.Time) *replica.Propose {
	e := &r.mutation.entry // validate has set the other fields
	e.Attempt, e.WantExisted = req.Attempt, req.WantExisted
	copy(e.Request[:], req.RequestId)
	checks, ttls, others := r.mutation.propose.Checks, r.mutation.propose.TTLs, r.mutation.propose.Others
	r.mutation.propose = replica.Propose{
		Token:     r,
		Partition: ring.PartitionID(req.Partition),
		Epoch:     ring.Epoch(req.Epoch),
		Entry:     e,
		Condition: wire.ToCondition(req.Condition),
		Deadline:  deadline(req, at),
		Refusal:   r.fenceErr,

		KnownCommitted: req.KnownCommitted,
		Increment:      req.Op == kringv1.Op_OP_INCREMENT,
		Delta:          req.Increment,
		Touch:          req.Op == kringv1.Op_OP_TOUCH,
		TTLMillis:      req.TtlMillis,
		ReadLimit:      int(req.ReadLimit),

		Reservation:        req.Reservation,
		ReserveExtraMillis: req.ReserveExtraMillis,
		Guarded:            req.Guarded,

		Checks: checks,
		TTLs:   ttls,
		Others: others,
	}
	copy(r.mutation.propose.After[:], req.AfterRequestId)
	if req.KeepRefusal && req.Op != kringv1.Op_OP_TRANSACT {
		r.mutation.propose.KeepRefusal = e.Idempotency != nil
	}
	return &r.mutation.propose
}

// eventBatch contains the events for the protocol from one frame of requests, or from a part of it.
type eventBatch struct {
	reads     []replica.Read
	proposals []*replica.Propose
	parked    []uint64 // set by submitBatch: the IDs of those that wait for a lock or a handover
}

// prepareRequest adds a request to b, or leaves it to a pool if it is a read that must wait for the disk. For any other read, it
// first reads the value, and returns its length.
func (n *Node) prepareRequest(b *eventBatch, r *request, req *kringv1.Request, at replica.Time) (valueBytes int) {
	switch {
	case isMutation(req.Op):
		b.proposals = append(b.proposals, r.proposal(req, at))
	case n.readIntoResponse(n.diskReader().nonBlocking(), r, req):
		b.reads = append(b.reads, r.readEvent(req, at, deadline(req, at)))
		return len(r.response.Value)
	default:
		n.diskReads.readAsync(n, r, at)
	}
	return 0
}

// readEvent returns the protocol's event for a read whose value was read at the given time or later.
func (r *request) readEvent(req *kringv1.Request, at, until replica.Time) replica.Read {
	return replica.Read{
		Token: r, Partition: ring.PartitionID(req.Partition), Epoch: ring.Epoch(req.Epoch), Deadline: until,
		ReadAt: at, Key: req.Key, Near: req.Near, ExpiresMillis: r.response.Attributes.GetExpiresUnixMillis(),
	}
}

// submitBatch passes the reads and proposals in b to the protocol, and empties b.
func (n *Node) submitBatch(b *eventBatch) {
	if len(b.reads)+len(b.proposals) == 0 {
		return
	}
	n.readCount.Add(uint64(len(b.reads)))
	n.writeCount.Add(uint64(len(b.proposals)))
	b.proposals = n.prefetchProposalStates(b.proposals)
	n.engine.withCore(func(t replica.Time, core *replica.Core) {
		for i := range b.reads {
			core.Step(t, &b.reads[i])
			if b.reads[i].Result == replica.ReadWaits {
				b.parked = append(b.parked, b.reads[i].Token.(*request).response.Id)
			}
		}
		for _, p := range b.proposals {
			core.Step(t, p)
			if p.Parked {
				b.parked = append(b.parked, p.Token.(*request).response.Id)
			}
		}
	})
	for i := range b.reads {
		r := b.reads[i].Token.(*request)
		switch b.reads[i].Result {
		case replica.ReadAllowed:
			r.response.Committed, r.response.TtlMillis = b.reads[i].Committed, b.reads[i].TTLMillis
			r.sink.respond(r)
		case replica.ReadRefused:
			r.response.NearRefusal = kringv1.NearRefusal(b.reads[i].NearRefusal)
			r.finish(&b.reads[i].Answer)
		case replica.ReadWaits:
		}
	}
	clear(b.reads)
	clear(b.proposals)
	b.reads, b.proposals = b.reads[:0], b.proposals[:0]
}

// readIntoResponse reads the applied state into the response. The protocol decides later whether the response may be sent.
// It returns false if disk does not wait, and the key is not in memory.
func (n *Node) readIntoResponse(disk diskReader, r *request, req *kringv1.Request) bool {
	r.withoutValue = req.Op == kringv1.Op_OP_HEAD
	v, size, found, err := disk.get(ring.PartitionID(req.Partition), req.Key, !r.withoutValue)
	if errors.Is(err, errNotInMemory) {
		return false
	}
	resp := &r.response
	if err == nil && found {
		if refusal := n.chargeInFlightBytes(r, len(v.Value)); refusal != nil {
			fillRefusal(resp, refusal)
			return true
		}
	}
	switch {
	case err != nil:
		wire.FillError(resp, err)
	case !found:
		resp.Code = kverr.NotFound
	case req.ReadLimit > 0 && len(v.Value) > int(req.ReadLimit): // the client asks again on its stream for large values
		resp.Code, resp.ValueBytes = kverr.ValueTooLarge, uint64(size)
	default:
		resp.Version, resp.Value, resp.ValueBytes = v.Version, v.Value, uint64(size)
		resp.Attributes = wire.FromAttributes(&v.Attributes)
	}
	return true
}
