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
	windowWork = 512 << 10
	shareWork  = 1 << 10 // of each share, besides its keys and values
	keyWork    = 256     // of each key, besides its bytes
	// windowSlack is the Machine.slack for which the window grows by windowWork. On slow disks, each further round costs much,
	// and other writes wait for the disk anyway.
	windowSlack = 30 * time.Millisecond
)

// window is the progress of a run through its participants, in one phase.
type window struct {
	size int
	open int // the work of the participants that have not answered
	next int // all participants before this index have got their message
}

func (m *Machine) newWindow() window { return window{size: windowWork * int(1+m.slack()/windowSlack)} }

func workOf(s *Share) int { return shareWork + s.Bytes() + keyWork*max(len(s.Writes), len(s.Checks)) }

// include sends participant i the message of the present phase, whatever room the window has.
func (t *Table) include(r *run, i int) {
	p := &r.participants[i]
	p.asked, p.heardAt = true, t.host.Now()
	r.window.open += p.work
	if r.state == voting {
		t.sendPrepare(r, i)
	} else {
		t.sendCommit(r, p)
	}
}

// fillWindow includes further participants while the window has room.
func (t *Table) fillWindow(r *run) {
	for w := &r.window; w.next < len(r.participants) && !knob.Reached("txn.window", w.open, w.size); w.next++ {
		if !r.participants[w.next].asked {
			t.include(r, w.next)
		}
	}
}
