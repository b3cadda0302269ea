package slow

import (
	"fmt"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// Delays alone cannot tell a volume that is full of work from one that has lost its speed. A node also keeps its
// device's queue short, so even a weak volume may sync in time while reads wait. These rules compare the disks' work.

const (
	// A disk is at its limit while operations wait for it during limitPercent of the time. Below a fifth of that, it
	// has room.
	limitPercent, roomPercent = 50, 10
	// A disk is weak if its peers have served weakFactor times its limit, and need half its time for an operation.
	weakFactor = 3
)

// diskWork is the work of a second.
type diskWork struct{ operations, kibibytes float64 }

// disk is what a node has reported about its device.
type disk struct {
	operations, kibibytes, busy, queued series
	proven                              diskWork // the most that it has served since it was last at its limit
}

func (d *disk) add(report *kringv1.Delays_Disk) {
	if report == nil {
		return
	}
	d.operations.push(max(report.GetOperations(), 1))
	d.kibibytes.push(max(report.GetKibibytes(), 1))
	d.busy.push(max(report.GetBusyPercent(), 1))
	d.queued.push(max(report.GetQueuedPercent(), 1))
	if d.queued[0] >= limitPercent { // its burst credits may have ended
		d.proven = diskWork{}
	}
	now := d.work(1)
	d.proven = diskWork{max(d.proven.operations, now.operations), max(d.proven.kibibytes, now.kibibytes)}
}

func (d *disk) work(reports int) diskWork {
	return diskWork{d.operations.mean(reports, false), d.kibibytes.mean(reports, false)}
}

// operationTime returns the device's time for one operation, in hundredths of a second.
func (d *disk) operationTime() float64 { return d.busy.mean(recent, false) / d.work(recent).operations }

// atLeast reports whether w is factor times the other work, by both measures.
func (w diskWork) atLeast(factor float64, other diskWork) bool {
	return w.operations >= factor*other.operations && w.kibibytes >= factor*other.kibibytes
}

// mostPeers reports whether test holds for most of the disks that a node's peers have reported.
func (c *comparison) mostPeers(id ring.NodeID, test func(peer *disk) bool) bool {
	majority := 0
	for _, w := range c.witnesses[id] {
		switch {
		case w.disk.operations[0] == 0:
		case test(&w.disk):
			majority++
		default:
			majority--
		}
	}
	return majority > 0
}

// fillsOwnDisk reports whether a node's own load explains its slow syncs: its disk has a queue, and serves more than
// those of its peers, which are not known to be far better. If it were sidelined, that load would fill the next disk.
func (c *comparison) fillsOwnDisk(id ring.NodeID, win window) bool {
	own := &c.evidence[id].disk
	work := own.work(latest)
	return own.queued.above(win.reports, roomPercent) >= win.over-1 && c.mostPeers(id, func(peer *disk) bool {
		return !peer.work(latest).atLeast(1/moreWork, work) && !peer.proven.atLeast(weakFactor, own.proven)
	})
}

// weakDisk finds a disk that stays at its limit with work that leaves its peers room, and that they have far exceeded.
func (c *comparison) weakDisk(id ring.NodeID) *finding {
	own := &c.evidence[id].disk
	work := own.work(recent)
	weak := own.queued.above(recent, limitPercent) == recent && c.mostPeers(id, func(peer *disk) bool {
		copes := peer.queued.mean(recent, true) < roomPercent && peer.work(recent).atLeast(1/moreWork, work)
		return copes && peer.proven.atLeast(weakFactor, work) && 2*peer.operationTime() <= own.operationTime()
	})
	if !weak {
		return nil
	}
	return &finding{cause: causeDisk, reason: fmt.Sprintf(
		"its disk is at its limit with %.0f operations and %.1f MiB a second; its peers have served over %d times as much",
		work.operations, work.kibibytes/1024, weakFactor)}
}
