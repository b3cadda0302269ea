package client

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"time"

	"github.com/kringdb/kring/internal/admission"
	"github.com/kringdb/kring/internal/backoff"
	"github.com/kringdb/kring/internal/inorder"
	"github.com/kringdb/kring/internal/progress"
	"github.com/kringdb/kring/internal/role/restoring"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/ringpb"
)

// call is one Get, Head, Put, Delete, Incr, Touch or Atomic with all its attempts.
type call struct {
	op                   kringv1.Op
	key, value           []byte
	isMutation           bool
	wantExisted          bool
	unary                bool
	bulk                 bool // it is a part of a long job, and travels with the large values
	attributes           *kringv1.Attributes
	condition            *kringv1.Condition
	increment            int64
	ttl                  time.Duration // 0: none
	noDefaultTTL         bool
	idempotencyKey       string // empty: none
	idempotencyHash      []byte
	parts                []*kringv1.Request_Part // operations of a transaction
	reservation          Reservation             // 0: none
	extraReservationTime time.Duration           // see ReserveLonger
	holdsReservation     bool                    // it is a later round of a read with a reservation
	guarded              bool                    // see Guarded
	readLimit            int                     // bytes of the values that a transaction reads; 0: MaxAtomicBytes
	sharedRetrySlot      *sharedRetrySlot        // the slot of the read that this call is a part of; nil: none
	readStartedAt        time.Time               // the start of that read
	fence                uint64                  // the fence number of a write into a standby; 0: none

	// State of the attempts.
	partition         ring.PartitionID
	epoch             ring.Epoch  // epoch of the configuration that routed the last attempt
	node              ring.NodeID // target of the last attempt
	address           string      // target of the last attempt
	attempts          int
	attemptNumber     uint32 // mutations: number of the last attempt under the current request ID
	inDoubt           bool   // mutations: an attempt may have been logged; see classifyRetry
	requestIDRenewals int    // how often the request ID was replaced
	sharesFrame       bool   // the answer aliases a frame with other answers
	lookupCounted     bool   // counted in Stats.MasterRequests
	immediateRetries  int    // attempts in a row without a pause, because of a newer configuration
	holdsRetrySlot    bool   // holds a slot in Client.retrySlots, under retrySlotNode
	retrySlotNode     ring.NodeID
}

// attemptOutcome is the result of an attempt.
type attemptOutcome struct {
	response       *kringv1.Response // nil if no answer arrived
	err            *kverr.Error      // nil for success
	maybeDelivered bool              // the node may have received the request, but no answer arrived
	queueFull      bool              // not sent: too much already waits for the node
	requestTooOld  bool              // the node reports that no primary can know whether the mutation was applied
	configuration  *kringv1.Partition
}

// do makes attempts until one gets a final answer or the deadline passes.
func (c *Client) do(ctx context.Context, q *call) (_ *kringv1.Response, err error) {
	if err := q.validate(); err != nil {
		return nil, err
	}
	if q.op != kringv1.Op_OP_TRANSACT { // a transaction may take several of these calls, so atomic counts it
		began := c.reporter.begin(ctx)
		defer func() { c.reporter.end(ctx, began, err) }()
	}
	if ctx.Err() != nil {
		return nil, inorder.Refusal(ctx, contextError(ctx))
	}
	c.inFlight.Add(1)
	defer func() {
		if q.holdsRetrySlot {
			c.retrySlots.release(q.retrySlotNode)
		}
		c.inFlight.Add(-1)
		c.requests.Add(1)
	}()
	w := getWaiter()
	defer putWaiter(w)
	deadline, ok := ctx.Deadline()
	if !ok {
		deadline = time.Now().Add(c.cfg.Timeout)
	}
	w.isJobRead = !ok && !q.isMutation && progress.IsJob(ctx)
	w.deadline, w.streamEnforcesDeadline = deadline, !ok && !w.isJobRead
	c.initRequest(w, q)
	owner, passes := restoring.PassOf(ctx)
	w.request.Restore, w.request.Fence = passes, max(q.fence, owner)
	// A job reads from primaries, because a near read would abandon a long transfer.
	if c.nearChooser != nil && c.nearChooser.Zone() != "" && !w.isJobRead && (q.op == kringv1.Op_OP_GET || q.op == kringv1.Op_OP_HEAD) {
		return c.readInZone(ctx, q, w)
	}
	if write := inorder.WriteOf(ctx); write != nil && q.isMutation {
		return c.writeInBatch(ctx, q, w, write)
	}
	return c.callPrimary(ctx, q, w)
}

// callPrimary makes the attempts at the partition's primary.
func (c *Client) callPrimary(ctx context.Context, q *call, w *waiter) (*kringv1.Response, error) {
	b := backoff.Backoff{Base: retryBase, Max: retryMax}
	for {
		o := c.attempt(ctx, q, w)
		if o.err == nil {
			q.sharesFrame = w.sharesFrame
			return o.response, nil
		}
		if err := c.prepareRetry(ctx, q, &o, w, &b); err != nil {
			return o.response, err
		}
	}
}

// validate refuses what no node would accept.
func (q *call) validate() error {
	switch {
	case len(q.key) == 0:
		return kverr.New(kverr.BadRequest, "the key is empty: give at least one byte")
	case len(q.key) > ring.MaxKeyBytes:
		return kverr.Newf(kverr.KeyTooLong, "the key has %d bytes: give at most %d", len(q.key), ring.MaxKeyBytes)
	case len(q.value) > MaxValueBytes:
		return kverr.Newf(kverr.ValueTooLarge, "the value has %d bytes: give at most %d", len(q.value), MaxValueBytes)
	case q.ttl < 0:
		return kverr.Newf(kverr.BadRequest, "the TTL is %v: give a positive one", q.ttl)
	case len(q.idempotencyKey) > MaxIdempotencyKeyBytes:
		return kverr.Newf(kverr.BadRequest, "the idempotency key has %d bytes: give at most %d", len(q.idempotencyKey), MaxIdempotencyKeyBytes)
	case q.idempotencyKey == "" && len(q.idempotencyHash) == 0:
		return checkAttributes(q.attributes)
	case q.idempotencyKey == "" || len(q.idempotencyHash) < minHashBytes || len(q.idempotencyHash) > maxHashBytes:
		return kverr.Newf(kverr.BadRequest, "an idempotency key has 1 to %d bytes, and comes with a hash of %d to %d bytes",
			MaxIdempotencyKeyBytes, minHashBytes, maxHashBytes)
	}
	return checkAttributes(q.attributes)
}

// initRequest sets the fields that stay the same in all attempts.
func (c *Client) initRequest(w *waiter, q *call) {
	r := &w.request
	r.Op, r.Key, r.Value = q.op, q.key, q.value
	r.Attributes, r.Condition, r.WantExisted = q.attributes, q.condition, q.wantExisted
	r.Increment, r.TtlMillis, r.NoDefaultTtl = q.increment, ceilMillis(q.ttl), q.noDefaultTTL
	r.IdempotencyKey, r.IdempotencyHash = nil, nil
	if q.idempotencyKey != "" {
		r.IdempotencyKey, r.IdempotencyHash = scopeIdempotencyKey(q.idempotencyKey, q.key), q.idempotencyHash
	}
	r.Attempt, r.KnownCommitted, r.Reservation = 0, 0, uint64(q.reservation)
	if q.isMutation {
		c.newRequestID(q, w)
	}
	w.bytes = len(q.key) + len(q.value) + len(r.IdempotencyKey)
	r.ReadLimit, r.ReserveExtraMillis = uint32(q.readLimit), uint32(q.extraReservationTime.Milliseconds())
	r.Parts, r.Guarded, w.hasReservation = q.parts, q.guarded, q.reservation != 0 || q.holdsReservation
	for _, p := range q.parts {
		w.bytes += len(p.GetKey()) + len(p.GetValue()) + p.GetAttributes().SizeVT() + p.GetCondition().SizeVT()
	}
}

// scopeIdempotencyKey combines an idempotency key with the key that it is used for. Nodes store idempotency keys per partition, so
// without this, equal ones for two keys of a partition would collide.
func scopeIdempotencyKey(idempotencyKey string, key []byte) []byte {
	h := sha256.New()
	var size [4]byte
	binary.BigEndian.PutUint32(size[:], uint32(len(key)))
	h.Write(size[:]) // a hash never fails
	h.Write(key)
	h.Write([]byte(idempotencyKey))
	return h.Sum(nil)
}

// newRequestID gives the mutation a new request ID. The next attempt is the first under it.
func (c *Client) newRequestID(q *call, w *waiter) {
	copy(w.requestID[:8], c.requestIDPrefix[:])
	binary.BigEndian.PutUint64(w.requestID[8:], c.requestIDCounter.Add(1))
	w.request.RequestId = w.requestID[:]
	q.attemptNumber = 0
}

// ceilMillis rounds up, so that a positive duration never becomes 0.
func ceilMillis(d time.Duration) uint64 { return uint64((d + time.Millisecond - 1) / time.Millisecond) }

// numberAttempt sets the number of a mutation's next attempt, and the known commit point. Every log entry of the mutation lies
// above that point.
func (c *Client) numberAttempt(q *call, w *waiter) {
	q.attemptNumber++
	w.request.Attempt = q.attemptNumber
	if !q.inDoubt { // nothing has been logged yet, so the newest commit point is valid too
		w.request.KnownCommitted = c.commitPoints.get(q.partition)
	}
}

// attempt sends the request once, to the primary that the partition map names now.
func (c *Client) attempt(ctx context.Context, q *call, w *waiter) attemptOutcome {
	t := c.cachedRing.Table()
	q.partition = ring.PartitionOf(q.key, uint32(len(t.Partitions)))
	p := &t.Partitions[q.partition]
	q.epoch, q.node, q.address = p.Epoch, p.Primary.Node, ""
	m := t.Member(p.Primary.Node)
	if m == nil {
		// A node reported this primary before the coordinators' stream sent the member.
		return attemptOutcome{err: kverr.Newf(kverr.NotPrimary, "the address of node %s is not known yet", q.node)}
	}
	return c.send(ctx, q, w, m, p)
}

// send sends the request once to m, under q's epoch of p.
func (c *Client) send(ctx context.Context, q *call, w *waiter, m *ring.Member, p *ring.Partition) attemptOutcome {
	q.node, q.address = m.Node, m.Address
	n, err := c.pool.node(m)
	if err != nil {
		return attemptOutcome{err: err}
	}
	place, err := n.acquireFairShare(ctx, w)
	if err != nil {
		return attemptOutcome{err: err, queueFull: true}
	}
	defer place.Release()
	if err := n.reserveCapacity(w.bytes); err != nil {
		return attemptOutcome{err: err, queueFull: true}
	}
	defer n.releaseCapacity(w.bytes)
	admitted := admission.Admitted(ctx)
	if admitted { // a gateway has taken one turn for all calls of its request
		w.turn = admission.TurnOf(ctx)
	} else if w.turn, err = n.awaitTurn(ctx, q, w, p); err != nil {
		return attemptOutcome{err: err, queueFull: true}
	}
	q.attempts++
	c.attempts.Add(1)
	w.request.Partition, w.request.Epoch = uint32(q.partition), uint64(q.epoch)
	if q.isMutation {
		if w.bytes >= n.limits.largeValueBytes && q.attempts == 1 && n.windows.send.MayBeSlow(w.bytes) {
			c.commitPoints.fetch(ctx, n, q)
		}
		c.numberAttempt(q, w)
	}
	err = n.roundTrip(ctx, q, w)
	switch code := w.response.GetCode(); {
	case admitted && code == kverr.Busy: // its retries keep the turn, or an overloaded node would get more requests
	case err != nil || w.err != nil || kverr.Retryable(code):
		w.turn.Leave()
	case !admitted:
		w.turn.End()
	}
	if err != nil {
		return attemptOutcome{err: err, queueFull: true}
	}
	if w.err == nil {
		c.commitPoints.observe(q.partition, w.response)
	}
	return classifyAttempt(w)
}

// classifyAttempt returns the outcome of the attempt that w holds.
func classifyAttempt(w *waiter) attemptOutcome {
	if w.err != nil {
		return attemptOutcome{err: w.err, maybeDelivered: w.maybeDelivered}
	}
	r := w.response
	if r.GetCode() == kringv1.ErrorCode_ERROR_CODE_UNSPECIFIED {
		return attemptOutcome{response: r}
	}
	return attemptOutcome{
		response: r,
		err: &kverr.Error{
			Code: r.GetCode(), Message: r.GetMessage(), Version: r.GetVersion(),
			RetryAfter: time.Duration(r.GetRetryAfterMillis()) * time.Millisecond,
		},
		configuration: r.GetConfiguration(),
		requestTooOld: r.GetForgotten(),
	}
}

// result returns the Result of the call; resp may be nil.
func (q *call) result(resp *kringv1.Response) Result {
	return Result{
		Version: resp.GetVersion(), Existed: resp.GetExisted(), Replayed: resp.GetReplayed(),
		Partition: q.partition, Epoch: q.epoch, Node: q.node, Attempts: q.attempts,
	}
}

// applyConfiguration adopts the configuration that came with a refusal, if it is newer than the client's.
func (c *Client) applyConfiguration(p *kringv1.Partition) {
	if p != nil {
		c.cachedRing.Overlay(ringpb.ToPartition(p))
	}
}

// Pauses between attempts, and the time before the deadline that is kept for the last one.
const (
	retryBase   = 2 * time.Millisecond
	retryMax    = 250 * time.Millisecond
	retryMargin = 5 * time.Millisecond
	// maxImmediateRetries is how many attempts in a row skip the pause because a newer configuration has arrived. If there
	// are more, nodes probably refer the request to each other in circles.
	maxImmediateRetries = 4
	// minRetryAfter is the smallest RetryAfter that a caller gets when the client stops retrying.
	minRetryAfter = 100 * time.Millisecond
)

// prepareRetry pauses if necessary and returns nil if another attempt should be made now. Otherwise, it returns the error for
// the caller. classifyRetry has the rules.
func (c *Client) prepareRetry(ctx context.Context, q *call, o *attemptOutcome, w *waiter, b *backoff.Backoff) error {
	v := q.classifyRetry(o)
	if !q.inDoubt && c.staysClosed(o.err) {
		v = actionFail
	}
	switch v {
	case actionFail:
		if o.requestTooOld {
			return kverr.New(kverr.RequestTooOld, o.err.Message)
		}
		return o.err
	case actionReportUnknown:
		return q.outcomeUnknownError(o.err)
	case actionRenewID:
		q.requestIDRenewals++
		c.newRequestID(q, w)
	}
	c.applyConfiguration(o.configuration)
	known := c.hasNewerRoute(q)
	if known && q.immediateRetries < maxImmediateRetries {
		q.immediateRetries++
		return nil
	}
	q.immediateRetries = 0
	if v == actionReroute && !known {
		c.requestPrimaryLookup(q)
	}
	d := b.NextAtLeast(o.err.RetryAfter)
	if time.Until(w.deadline) < d+retryMargin {
		return q.giveUpError(o.err, d).Because(context.DeadlineExceeded)
	}
	if err := c.acquireRetrySlot(q, o, d, admission.Admitted(ctx)); err != nil {
		return err
	}
	if !c.sleepUnlessRerouted(ctx, q, d, known) {
		e := contextError(ctx)
		e.Message += "; the last attempt: " + o.err.Error()
		if q.inDoubt {
			return q.outcomeUnknownError(e)
		}
		return e
	}
	return nil
}

// staysClosed reports whether a request should fail at once, because a restore has closed its keys. A restore may take
// hours, and waiting requests would fill the slots that other keys need. If only the node regards the keys as closed,
// it has probably not heard of the restore's end yet.
func (c *Client) staysClosed(err *kverr.Error) bool {
	return restoring.ClosesAny(c.cachedRing.Table().Settings.Fence) && errors.Is(err, restoring.ErrClosed)
}

// acquireRetrySlot takes a slot for a waiting request, unless it has one already. A request in doubt needs none. There are
// never more of those than were on the wire, and dropping one would leave its caller with an unknown outcome.
func (c *Client) acquireRetrySlot(q *call, o *attemptOutcome, d time.Duration, admitted bool) error {
	if q.holdsRetrySlot || q.inDoubt {
		return nil
	}
	if q.sharedRetrySlot != nil && q.sharedRetrySlot.tryAcquire(q.node, admitted) {
		return nil
	}
	if q.sharedRetrySlot == nil && c.retrySlots.tryAcquire(q.node, admitted) {
		q.holdsRetrySlot, q.retrySlotNode = true, q.node
		return nil
	}
	e := q.giveUpError(o.err, d)
	e.Message += "; not tried again, because the client has reached its limit of waiting requests"
	return e
}

// requestPrimaryLookup requests the partition's primary from the coordinators.
func (c *Client) requestPrimaryLookup(q *call) {
	if !q.lookupCounted {
		q.lookupCounted = true
		c.primaryLookups.Add(1)
	}
	c.refresher.enqueue(q.partition)
}

// giveUpError returns the error for a caller that has no time for another attempt, or no slot to wait for one.
func (q *call) giveUpError(err *kverr.Error, next time.Duration) *kverr.Error {
	if q.inDoubt {
		return q.outcomeUnknownError(err)
	}
	e := *err
	e.RetryAfter = max(next, minRetryAfter)
	switch e.Code {
	case kverr.NotPrimary, kverr.StaleEpoch, kverr.NotLeader, kverr.OutcomeUnknown, kverr.RequestTooOld:
		// Callers need not know how the cluster routes requests. They need to know that they may retry.
		e.Code, e.Message = kverr.Unavailable, "no node answers for this partition yet: "+err.Error()
	}
	return &e
}

// hasNewerRoute reports whether the partition map now has a newer configuration or address for q than its last attempt used.
func (c *Client) hasNewerRoute(q *call) bool {
	t := c.cachedRing.Table()
	p := t.Partition(q.partition)
	if p == nil {
		return false
	}
	m := t.Member(p.Primary.Node)
	return m != nil && (p.Epoch > q.epoch || m.Address != q.address)
}

// sleepUnlessRerouted waits for d. It returns earlier if the client is closed, or once hasNewerRoute is true for q. If
// known is set, hasNewerRoute was true before the pause and does not end it. sleepUnlessRerouted reports whether ctx
// is alive.
func (c *Client) sleepUnlessRerouted(ctx context.Context, q *call, d time.Duration, known bool) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	for {
		changed := c.cachedRing.Changed()
		if !known && c.hasNewerRoute(q) {
			return true
		}
		select {
		case <-t.C:
			return true
		case <-changed:
		case <-c.closed: // the next attempt returns the error
			return true
		case <-ctx.Done():
			return false
		}
	}
}

// retryAction says what to do after a failed attempt.
type retryAction uint8

const (
	actionFail          retryAction = iota // return the error to the caller
	actionReportUnknown                    // report an unknown outcome: no further attempt can tell whether the mutation was applied
	actionRetry                            // retry after a pause
	actionReroute                          // retry as soon as the new primary is known
	actionRenewID                          // retry under a new request ID
)

// classifyRetry returns the action by the rules below, and records whether the request is in doubt.
//
// A mutation is in doubt from the first attempt that may have been logged without a clear answer. Either the answer was
// lost: the stream broke, or the client withdrew the attempt because the partition map named another primary. Or the
// answer was OUTCOME_UNKNOWN, INTERNAL or CORRUPT. Before that, nothing has been logged, and a refusal can be final.
//
// Only two things end the doubt: an answer from a node that knows the request IDs in its log, or the
// caller's deadline. All attempts have the same request ID and rising numbers. Only the answer to the latest attempt
// counts. The stream forgets an attempt before the next one is sent, and nodes refuse lower numbers than they have
// seen.
//
//	result of the attempt                   read, or not in doubt           in doubt
//	-----------------------------------------------------------------------------------------------
//	NOT_PRIMARY, STALE_EPOCH                retry at the new primary        the same
//	BUSY, UNAVAILABLE, NOT_LEADER,
//	UPGRADE_FIRST                           retry                           retry
//	OUTCOME_UNKNOWN, or no answer           retry                           retry
//	INTERNAL, CORRUPT                       final; mutations: retry         retry
//	REQUEST_TOO_OLD, or forgotten           final; mutations: retry         unknown outcome
//	                                        under a new ID, up to 3 times
//	PRECONDITION_FAILED, NOT_A_NUMBER,
//	NOT_FOUND, IDEMPOTENCY_MISMATCH         final                           final: the ID is not in the log
//	any other refusal                       final                           retry: says nothing of earlier attempts
//	the deadline has passed                 final; mutations that were      unknown outcome
//	                                        sent: unknown outcome
//
// "Final" means that the caller gets the error. A node sends REQUEST_TOO_OLD for a first attempt, and OUTCOME_UNKNOWN
// marked as forgotten for a repeat. Both mean that this attempt was not logged. The node's log does not reach back to
// the commit point that the client knew before the first attempt.
//
// Retries end at the caller's deadline. Then a request in doubt fails with OUTCOME_UNKNOWN, and any other with its last
// refusal.
func (q *call) classifyRetry(o *attemptOutcome) retryAction {
	code := o.err.Code
	if o.requestTooOld {
		code = kverr.RequestTooOld
	}
	if q.isMutation && (o.maybeDelivered || isAmbiguousCode(code)) {
		q.inDoubt = true
	}
	switch {
	case code == kverr.Deadline || code == kverr.Canceled:
		return q.unlessInDoubt(actionFail)
	case o.queueFull:
		// The client has no room for another request to this node. Only a request in doubt waits for room.
		if q.inDoubt {
			return actionRetry
		}
		return actionFail
	case code == kverr.NotPrimary || code == kverr.StaleEpoch:
		return actionReroute
	case o.maybeDelivered, code == kverr.Busy, code == kverr.Unavailable, code == kverr.NotLeader, code == kverr.OutcomeUnknown:
		return actionRetry
	case code == kverr.UpgradeFirst:
		return actionRetry // the client has checked the level, so the node learns of it in a moment
	case code == kverr.RequestTooOld && q.isMutation:
		if q.requestIDRenewals < maxRequestIDRenewals {
			return q.unlessInDoubt(actionRenewID)
		}
		return q.unlessInDoubt(actionFail)
	case isDefinitiveCode(code):
		return actionFail
	case q.inDoubt:
		return actionRetry
	}
	return actionFail
}

// maxRequestIDRenewals bounds how often a mutation gets a new request ID.
const maxRequestIDRenewals = 3

// unlessInDoubt returns v, or actionReportUnknown if the request is in doubt.
func (q *call) unlessInDoubt(v retryAction) retryAction {
	if q.inDoubt {
		return actionReportUnknown
	}
	return v
}

// isAmbiguousCode reports whether a mutation answered with code may have been logged.
func isAmbiguousCode(code kverr.Code) bool { return kverr.OutcomeOf(code) == kverr.Unknown }

// isDefinitiveCode reports whether code is the answer to all attempts: nodes look for the request ID in their log before they return it.
func isDefinitiveCode(code kverr.Code) bool {
	switch code {
	case kverr.PreconditionFailed, kverr.NotANumber, kverr.NotFound, kverr.IdempotencyMismatch:
		return true
	}
	return false
}

// outcomeUnknownError returns the error for the caller of a mutation in doubt.
func (q *call) outcomeUnknownError(last *kverr.Error) *kverr.Error {
	if isAmbiguousCode(last.Code) && last.Code != kverr.OutcomeUnknown {
		return last // it is more specific
	}
	e := kverr.Newf(kverr.OutcomeUnknown, "the request was sent to node %s and not answered: %s", q.node, last.Error())
	if q.attemptNumber > 1 {
		e = kverr.Newf(kverr.OutcomeUnknown, "the request was sent %d times and its outcome is not known; the last time, to node %s: %s",
			q.attemptNumber, q.node, last.Error())
	}
	return wrapContextError(e, last)
}

// wrapContextError makes e wrap the end of a context, if that caused last. It does not wrap last itself: an error that says
// "nothing was written" would contradict an unknown outcome.
func wrapContextError(e *kverr.Error, last error) *kverr.Error {
	for _, ended := range []error{context.Canceled, context.DeadlineExceeded} {
		if errors.Is(last, ended) {
			return e.Because(ended)
		}
	}
	return e
}
