package txn

import (
	"time"

	"github.com/kringdb/kring/internal/knob"
)

// All partitions of a node share its log, its links and the loop that applies entries. If a transaction sent a thousand Prepares
// at once, every other write would wait behind all of them. So a home sends Prepares and Commits through a window: further
// participants follow as earlier ones answer. A transaction of a few hundred small keys fits into one window.

// The work of a participant is counted in bytes.
const (
	baseWindowCost = 512 << 10
	costPerShare   = 1 << 10 // added to the bytes of its keys and values
	costPerKey     = 256     // added to the key's bytes
	// slackPerWindowStep is the Machine.timeoutSlack for which the window grows by baseWindowCost. On slow disks, each further round costs much,
	// and other writes wait for the disk anyway.
	slackPerWindowStep = 30 * time.Millisecond
)

// window is the progress of a run through its participants, in one phase.
type window struct {
	maxCost         int
	inFlightCost    int // the work of the participants that have not answered
	nextParticipant int // all participants before this index have got their message
}

func (m *Machine) newWindow() window {
	return window{maxCost: baseWindowCost * int(1+m.timeoutSlack()/slackPerWindowStep)}
}

func shareCost(s *Share) int {
	return costPerShare + s.Bytes() + costPerKey*max(len(s.Writes), len(s.Checks))
}

// sendToParticipant sends participant i the message of the present phase, whatever room the window has.
func (t *Table) sendToParticipant(r *run, i int) {
	p := &r.participants[i]
	p.requestSent, p.lastHeardAt = true, t.host.Now()
	r.window.inFlightCost += p.cost
	if r.state == stateVoting {
		t.sendPrepare(r, i)
	} else {
		t.sendCommit(r, p)
	}
}

// fillWindow includes further participants while the window has room.
func (t *Table) fillWindow(r *run) {
	for w := &r.window; w.nextParticipant < len(r.participants) && !knob.Reached("txn.window", w.inFlightCost, w.maxCost); w.nextParticipant++ {
		if !r.participants[w.nextParticipant].requestSent {
			t.sendToParticipant(r, w.nextParticipant)
		}
	}
}
