package plan

import (
	"fmt"
	"maps"
	"math/bits"
	"slices"
	"time"

	"github.com/kringdb/kring/internal/wording"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// The sender of a move keeps its account (node/internal/account), and reports it in heartbeats. The progress, the remaining time and the
// status all derive from it. Until its first report, only the bytes that the joiner has received are known.

// minSignificantWriteRate is the rate from which writes count for the time of a move. It is half of the lowest rate limit.
const minSignificantWriteRate = 32 << 10

// moveAccount is a move whose joiner reports it too. A joiner that is down or sidelined reports none.
type moveAccount struct {
	*kringv1.MoveAccount
	sender ring.NodeID
}

// moveAccounts has the moves by partition. It is never modified.
type moveAccounts map[ring.PartitionID][]moveAccount

// currentAccounts returns the accounts of the moves in progress. The caller must hold mu.
func (m *Moves) currentAccounts(now time.Time) moveAccounts {
	all := moveAccounts{}
	for id, n := range m.nodes {
		for _, a := range n.outgoing {
			partition, joiner := ring.PartitionID(a.GetPartition()), m.nodes[ring.NodeID(a.GetTo())]
			if now.Sub(n.lastHeartbeat) > moveReportTTL || joiner == nil || now.Sub(joiner.lastHeartbeat) > moveReportTTL {
				continue
			}
			if in := joiner.incoming[partition]; in != nil && in.progress.GetFrom().GetNodeId() == string(id) {
				all[partition] = append(all[partition], moveAccount{a, id})
			}
		}
	}
	return all
}

// forJoiner returns the account of one joiner, or nil.
func (all moveAccounts) forJoiner(id ring.PartitionID, joiner ring.NodeID) *kringv1.MoveAccount {
	for _, a := range all[id] {
		if a.GetTo() == string(joiner) {
			return a.MoveAccount
		}
	}
	return nil
}

// remainingBytes returns the bytes that the joiner of a move still needs.
func remainingBytes(a *kringv1.MoveAccount) uint64 { return a.GetCopyBytes() + a.GetLogBytes() }

// catchUpMillis returns how long a move that has begun takes because of the writes to its partition; 0: they do not matter. ends is false if the
// joiner does not gain on them. After the snapshot, a joiner gets at least twice as much as clients write.
func (a moveAccount) catchUpMillis() (millis uint64, ends bool) {
	sent, written := float64(a.GetSentBytesPerSecond()), float64(a.GetWrittenBytesPerSecond())
	switch {
	case !a.GetBegun() || written < minSignificantWriteRate:
		return 0, true
	case a.GetCopyBytes() > 0 && sent > 0:
		copying := float64(a.GetCopyBytes()) / sent
		return uint64(1000 * (copying + (float64(a.GetLogBytes())+copying*written)/max(sent-written, written))), true
	case a.GetCopyBytes() == 0 && sent > written:
		return uint64(1000 * float64(a.GetLogBytes()) / (sent - written)), true
	}
	return 0, float64(remainingBytes(a.MoveAccount)) < written && a.GetCopyBytes() == 0 // less than a second behind, so commits will wait for it
}

// requiredSendRates returns the bytes a second that each node would need to send, so that its moves gain on the writes and spare its disk.
func (all moveAccounts) requiredSendRates() map[ring.NodeID]uint64 {
	needs := map[ring.NodeID]uint64{}
	for _, joiners := range all {
		for _, a := range joiners {
			if a.GetBegun() {
				needs[a.sender] += max(2*a.GetWrittenBytesPerSecond(), a.GetHurryBytesPerSecond())
			}
		}
	}
	return needs
}

// rateLimitAdvice tells operators that writes outrun the limit of a node's rate, and which one would suffice. It returns "" if they do not.
func (all moveAccounts) rateLimitAdvice(limit uint64) string {
	needs := all.requiredSendRates()
	var node ring.NodeID
	for _, id := range slices.Sorted(maps.Keys(needs)) {
		if needs[id] > max(needs[node], limit) {
			node = id
		}
	}
	if node == "" {
		return ""
	}
	enough := uint64(1) << bits.Len64(needs[node]-1) // so that the advice does not change every second
	flag := fmt.Sprintf("%dK", enough>>10)
	if enough >= 1<<20 {
		flag = fmt.Sprintf("%dM", enough>>20)
	}
	return fmt.Sprintf("writes outrun the rate limit of %s/s, so the moves of %s must exceed it; --node-rate %s would suffice", wording.Size(limit), node, flag)
}

// firstExpeditedSender returns the first node with an expedited move, or "".
func (all moveAccounts) firstExpeditedSender() (node ring.NodeID) {
	for _, joiners := range all {
		for _, a := range joiners {
			if a.GetHurryBytesPerSecond() > 0 && (node == "" || a.sender < node) {
				node = a.sender
			}
		}
	}
	return node
}

// currentAccounts returns the accounts at the leader's last call of Moves.Look. p may be nil.
func (p *Pace) currentAccounts() moveAccounts {
	if p == nil {
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.accounts
}

func (p *Pace) setMoveAccounts(all moveAccounts) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.accounts = all
}

// joinersBytesLeft returns what so many joiners of a partition still lack. At least one of them is receiving its copy.
func (l *Remaining) joinersBytesLeft(id ring.PartitionID, size uint64, moves int) uint64 {
	known := l.Pace.currentAccounts()[id]
	left := size * uint64(max(moves-len(known), 0))
	if len(known) == 0 {
		return left - min(left, l.Under[id].Bytes)
	}
	for _, a := range known {
		left += remainingBytes(a.MoveAccount)
	}
	return left
}

// rateLimitAdvice returns the advice of moveAccounts.rateLimitAdvice for the moves of op.
func (l *Remaining) rateLimitAdvice(op *kringv1.Operation) string {
	all, own, pays := l.Pace.currentAccounts(), moveAccounts{}, l.attributedTo(op)
	for i := range l.Moves {
		if m := &l.Moves[i]; m.UnderWay && pays(m) {
			own[m.Partition] = all[m.Partition]
		}
	}
	return own.rateLimitAdvice(l.Control.Rebalance.GetNodeBytesPerSecond())
}
