package plan

import (
	"math"
	"slices"
	"time"

	"github.com/kringdb/kring/coordinator/state"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// MillisLeft returns the remaining time of all moves in milliseconds, or 0 if it is unknown.
func (l *Remaining) MillisLeft() uint64 {
	if slices.ContainsFunc(l.Control.Open, func(op *kringv1.Operation) bool { return op.GetState() != state.OpPaused && l.isBlocked(op) }) {
		return 0
	}
	var all Share
	for i := range l.Moves {
		if m := &l.Moves[i]; !m.To.IsZero() {
			all.add(Share{Copies: 1, Bytes: l.moveBytesLeft(m)})
		}
	}
	for _, m := range l.LaterMoves() {
		all.add(Share{Copies: 1, Bytes: m.Bytes})
	}
	for _, t := range l.Under {
		all.PerSecond += t.PerSecond
	}
	all.PerSecond = max(all.PerSecond, l.totalReceiveRate())
	if op := l.soleRunningOperation(); op != nil { // the plan has only the next move of each partition
		s := l.Of(op)
		all.Copies, all.Bytes = max(all.Copies, s.Copies), max(all.Bytes, s.Bytes)
	}
	return l.estimateMillis(all, "", time.Time{})
}

// operationETAMillis returns the remaining time of op in milliseconds, or 0 if it is unknown. s is its remaining work.
func (l *Remaining) operationETAMillis(op *kringv1.Operation, s Share) uint64 {
	node := ring.NodeID(op.GetNodeId())
	switch {
	case op.GetState() == state.OpPaused:
		return 0
	case l.soleRunningOperation() != nil:
		return l.MillisLeft()
	case l.isNodeFailed(node), len(state.Subjects(op)) > 1: // the copies of one node do not show the pace
		node = ""
	}
	return l.estimateMillis(s, node, time.UnixMilli(op.GetStartedUnixMillis()))
}

// estimateMillis estimates how long s takes at the present pace: that of the node, or of all nodes if node is empty.
//
// While large copies move, the bytes set the pace. While small ones move, their number does, and the byte rate says
// nothing about large copies to come. Those still take at least the time that the rate limit demands.
func (l *Remaining) estimateMillis(s Share, node ring.NodeID, from time.Time) uint64 {
	if l.Pace == nil || s.Copies == 0 || l.Control.Rebalance.GetPaused() || l.Pace.elapsed(time.Time{}, l.Now) < paceWarmup {
		return 0
	}
	copyRate, byteRate, cost := l.Pace.copiesPerSecond(node, from, l.Now), float64(s.PerSecond), float64(l.CopyCost)
	// A sender counts the cost of a copy with its first chunk. At a low rate, that is most of the time of a small copy.
	paid := 0.0
	for i := range l.Moves {
		if m := &l.Moves[i]; l.isCopyCostCharged(m) && (node == "" || m.touches(node)) {
			paid++
		}
	}
	unpaid, payRate := max(float64(s.Copies)-paid, 0), copyRate+paid/l.Pace.elapsed(from, l.Now).Seconds()
	var seconds float64
	switch {
	case byteRate > copyRate*cost:
		seconds = (float64(s.Bytes) + unpaid*cost) / (byteRate + payRate*cost)
	case copyRate > 0:
		seconds = max(unpaid, 1) / payRate
	default:
		return 0
	}
	millis := max(uint64(seconds*1000), l.sendingMillis(node), 1)
	for i := range l.Moves {
		m := &l.Moves[i]
		if a := l.moveAccountOf(m); a != nil && (node == "" || m.touches(node)) {
			own, ends := moveAccount{MoveAccount: a}.catchUpMillis()
			if !ends {
				return 0
			}
			millis = max(millis, own)
		}
	}
	return millis
}

// isCopyCostCharged reports whether the cost of a move's copy has been counted against the rate.
func (l *Remaining) isCopyCostCharged(m *Move) bool {
	return m.UnderWay && l.Under[m.Partition].Bytes > 0
}

// moveAccountOf returns the account of a move, or nil.
func (l *Remaining) moveAccountOf(m *Move) *kringv1.MoveAccount {
	if !m.UnderWay {
		return nil
	}
	return l.Pace.currentAccounts().forJoiner(m.Partition, m.To.Node)
}

// moveBytesLeft returns the bytes that the joiner of a move still lacks.
func (l *Remaining) moveBytesLeft(m *Move) uint64 {
	if a := l.moveAccountOf(m); a != nil {
		return remainingBytes(a)
	}
	return m.Bytes - min(m.Bytes, l.Under[m.Partition].Bytes)
}

// sendingMillis returns how long the busiest primary needs at its rate limit for the moves of the node, or for all moves
// if node is empty. An expedited move has a higher rate, and none holds for the entries that a joiner gets because of
// new writes.
func (l *Remaining) sendingMillis(node ring.NodeID) uint64 {
	var bytes nodeTotals
	hurried, limit := uint64(0), l.Control.Rebalance.GetNodeBytesPerSecond()
	owes := map[ring.NodeID]uint64{} // a sender pays for a chunk after it has sent it, and the end of each snapshot waits for that
	for i := range l.Moves {
		m := &l.Moves[i]
		if m.To.IsZero() || node != "" && !m.touches(node) {
			continue
		}
		switch a, sender := l.moveAccountOf(m), l.Table.Partitions[m.Partition].Primary.Node; {
		case !a.GetBegun() || !l.isCopyCostCharged(m):
			bytes.add(sender, l.moveBytesLeft(m)+l.CopyCost)
		case a.GetHurryBytesPerSecond() == 0:
			bytes.add(sender, rateLimitedBytes(a)+l.CopyCost-owes[sender])
			owes[sender] = l.CopyCost
		default:
			hurried = max(hurried, EtaMillis(rateLimitedBytes(a), limit+min(a.GetHurryBytesPerSecond(), math.MaxInt64)))
		}
	}
	return max(EtaMillis(bytes.highest, limit), hurried)
}

// rateLimitedBytes returns the bytes of a move that wait for its rate. A joiner may get its whole copy from the log.
func rateLimitedBytes(a *kringv1.MoveAccount) uint64 {
	if a.GetWrittenBytesPerSecond() >= minSignificantWriteRate { // moveAccount.catchUpMillis has the time of the entries
		return a.GetCopyBytes()
	}
	return remainingBytes(a)
}

// soleRunningOperation returns the open operation if there is exactly one and it is running. All moves then count for it, so that it has
// the same remaining time as the whole.
func (l *Remaining) soleRunningOperation() *kringv1.Operation {
	if len(l.Control.Open) != 1 || l.Control.Open[0].GetState() == state.OpPaused {
		return nil
	}
	return l.Control.Open[0]
}
