package client

import (
	"context"
	"time"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/client/internal/near"
)

// ZoneReads counts the calls of Get and Head of a client with Config.Zone. The first two fields count near reads, which stayed
// in the zone. The others count reads that went to a primary in another zone, by their reason.
type ZoneReads struct {
	Follower uint64 // a follower in the zone has answered
	Primary  uint64 // a primary in the zone has answered

	NoCopy  uint64 // the zone has no in-sync copy, or its node is down, sidelined or full
	NoLease uint64 // the follower could not prove that it is still in sync
	Written uint64 // the key has just been written, or a transaction has locked it
	Expired uint64 // the key has expired, which only the primary may say
	Failed  uint64 // the follower has returned an error, or no data for 100 ms
	Avoided uint64 // the follower has recently failed, or was slower than the primaries
}

// ByOutcome returns the counts under the names that metrics and the REST API use, such as "no_lease".
func (z ZoneReads) ByOutcome() map[string]uint64 {
	return map[string]uint64{
		"follower": z.Follower, "primary": z.Primary, "no_copy": z.NoCopy, "no_lease": z.NoLease, "written": z.Written,
		"expired": z.Expired, "failed": z.Failed, "avoided": z.Avoided,
	}
}

func zoneReadsOf(c *near.Chooser) ZoneReads {
	return ZoneReads{
		Follower: c.OutcomeCount(near.Follower), Primary: c.OutcomeCount(near.Primary), NoCopy: c.OutcomeCount(near.NoCopy),
		NoLease: c.OutcomeCount(near.NoLease), Written: c.OutcomeCount(near.Written), Expired: c.OutcomeCount(near.Expired),
		Failed: c.OutcomeCount(near.Failed), Avoided: c.OutcomeCount(near.Avoided),
	}
}

// readInZone asks a follower in the client's zone once, if there is one. Unless that answers, it asks the primary.
func (c *Client) readInZone(ctx context.Context, q *call, w *waiter) (*kringv1.Response, error) {
	t, began := c.cachedRing.Table(), time.Now()
	q.partition = ring.PartitionOf(q.key, uint32(len(t.Partitions)))
	q.epoch = t.Partitions[q.partition].Epoch
	p := &t.Partitions[q.partition]
	m, known, why := c.nearChooser.Choose(t, p, began)
	if m != nil {
		o, bytes := c.callFollower(ctx, q, w, m, p, began)
		now := time.Now()
		why = classifyNearRead(&o)
		switch {
		case why == near.Failed && ctx.Err() != nil:
			return nil, contextError(ctx)
		case why == near.Failed && !isRequestSpecific(o.response.GetCode()):
			known.RecordFailure(began, now)
		case o.response != nil:
			c.nearChooser.RecordAnswer(known, began, now, bytes)
		}
		if why == near.Follower {
			c.nearChooser.RecordOutcome(why)
			c.nearChooser.RecordValueSize(len(o.response.GetValue()))
			q.sharesFrame = w.sharesFrame
			return o.result()
		}
		began = now
		if c.nearChooser.PrimaryInZone(t, p) {
			why = near.Primary
		}
	}
	c.nearChooser.RecordOutcome(why)
	w.request.InZone = m == nil && why == near.Primary && c.nearChooser.ReadsPinnedToCopy(t, p)
	response, err := c.callPrimary(ctx, q, w)
	w.request.InZone = false
	c.nearChooser.RecordValueSize(len(response.GetValue()))
	if why != near.Primary && response != nil {
		c.nearChooser.RecordRemoteAnswer(time.Since(began), uint64(len(response.GetValue())))
	}
	return response, err
}

// callFollower makes one attempt at m, and returns how many bytes have arrived from m meanwhile. It leaves at least half of the call's
// time to the primary.
func (c *Client) callFollower(
	ctx context.Context, q *call, w *waiter, m *ring.Member, p *ring.Partition, now time.Time,
) (o attemptOutcome, bytes uint64) {
	deadline, ownTime := w.deadline, w.streamEnforcesDeadline
	w.deadline, w.streamEnforcesDeadline, w.request.Near = now.Add(min(c.nearChooser.FirstByteTimeout(now), deadline.Sub(now)/2)), true, true
	w.progress.MaxDeadline = now.Add(deadline.Sub(now) / 2)
	o = c.send(ctx, q, w, m, p)
	bytes = max(w.progress.Bytes(), uint64(len(o.response.GetValue())))
	w.deadline, w.streamEnforcesDeadline, w.request.Near, w.progress = deadline, ownTime, false, near.Progress{}
	return o, bytes
}

// classifyNearRead returns the outcome of an attempt at a follower. Only a value or its absence is final. A follower's
// error says nothing about the primary: its copy of the value may be the only damaged one.
func classifyNearRead(o *attemptOutcome) near.Outcome {
	switch refusal := o.response.GetNearRefusal(); {
	case o.err == nil, o.response.GetCode() == kverr.NotFound:
		return near.Follower
	case refusal == kringv1.NearRefusal_NEAR_REFUSAL_WRITTEN:
		return near.Written
	case refusal == kringv1.NearRefusal_NEAR_REFUSAL_EXPIRED:
		return near.Expired
	case o.err == errPrimaryChanged, o.err.Code == kverr.NotPrimary:
		return near.NoLease
	}
	return near.Failed
}

// result returns the answer of a final attempt.
func (o *attemptOutcome) result() (*kringv1.Response, error) {
	if o.err != nil {
		return o.response, o.err
	}
	return o.response, nil
}

// isRequestSpecific reports whether a follower's error is about the key or the caller. Other reads may then still use the follower.
func isRequestSpecific(code kverr.Code) bool {
	return code == kverr.Corrupt || code == kverr.Forbidden || code == kverr.Unauthenticated
}
