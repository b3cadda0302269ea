package slow

import (
	"fmt"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// Delays alone cannot tell a volume that is full of work from one that has lost its speed. A node also keeps its
// device's queue short, so even a weak volume may sync in time while reads wait. These rules compare the disks' work.

const (
	// A disk is at its limit while operations wait for it during saturatedQueuedPercent of the time. Below a fifth of that, it
	// has room.
	saturatedQueuedPercent, idleQueuedPercent = 50, 10
	// A disk is weak if its peers have served weakDiskFactor times its limit, and need half its time for an operation.
	weakDiskFactor = 3
)

// diskThroughput is the work of a second.
type diskThroughput struct{ operations, kibibytes float64 }

// diskStats is what a node has reported about its device.
type diskStats struct {
	operations, kibibytes, busyPercent, queuedPercent series
	peakThroughput                                    diskThroughput // the most that it has served since it was last at its limit
}

func (d *diskStats) add(report *kringv1.Delays_Disk) {
	if report == nil {
		return
	}
	d.operations.push(max(report.GetOperations(), 1))
	d.kibibytes.push(max(report.GetKibibytes(), 1))
	d.busyPercent.push(max(report.GetBusyPercent(), 1))
	d.queuedPercent.push(max(report.GetQueuedPercent(), 1))
	if d.queuedPercent[0] >= saturatedQueuedPercent { // its burst credits may have ended
		d.peakThroughput = diskThroughput{}
	}
	now := d.throughput(1)
	d.peakThroughput = diskThroughput{max(d.peakThroughput.operations, now.operations), max(d.peakThroughput.kibibytes, now.kibibytes)}
}

func (d *diskStats) throughput(reports int) diskThroughput {
	return diskThroughput{d.operations.mean(reports, false), d.kibibytes.mean(reports, false)}
}

// operationTime returns the device's time for one operation, in hundredths of a second.
func (d *diskStats) operationTime() float64 {
	return d.busyPercent.mean(recentReports, false) / d.throughput(recentReports).operations
}

// atLeast reports whether t is factor times the other work, by both measures.
func (t diskThroughput) atLeast(factor float64, other diskThroughput) bool {
	return t.operations >= factor*other.operations && t.kibibytes >= factor*other.kibibytes
}

// holdsForPeerMajority reports whether test holds for most of the disks that a node's peers have reported.
func (c *comparison) holdsForPeerMajority(id ring.NodeID, test func(peer *diskStats) bool) bool {
	majority := 0
	for _, w := range c.observers[id] {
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

// loadSaturatesDisk reports whether a node's own load explains its slow syncs: its disk has a queue, and serves more than
// those of its peers, which are not known to be far better. If it were sidelined, that load would fill the next disk.
func (c *comparison) loadSaturatesDisk(id ring.NodeID, win window) bool {
	own := &c.reports[id].disk
	work := own.throughput(latestReports)
	return own.queuedPercent.countAtLeast(win.reports, idleQueuedPercent) >= win.minExceeding-1 && c.holdsForPeerMajority(id, func(peer *diskStats) bool {
		return !peer.throughput(latestReports).atLeast(1/overloadFactor, work) && !peer.peakThroughput.atLeast(weakDiskFactor, own.peakThroughput)
	})
}

// detectWeakDisk finds a disk that stays at its limit with work that leaves its peers room, and that they have far exceeded.
func (c *comparison) detectWeakDisk(id ring.NodeID) *diagnosis {
	own := &c.reports[id].disk
	work := own.throughput(recentReports)
	weak := own.queuedPercent.countAtLeast(recentReports, saturatedQueuedPercent) == recentReports && c.holdsForPeerMajority(id, func(peer *diskStats) bool {
		copes := peer.queuedPercent.mean(recentReports, true) < idleQueuedPercent && peer.throughput(recentReports).atLeast(1/overloadFactor, work)
		return copes && peer.peakThroughput.atLeast(weakDiskFactor, work) && 2*peer.operationTime() <= own.operationTime()
	})
	if !weak {
		return nil
	}
	return &diagnosis{cause: causeDisk, reason: fmt.Sprintf(
		"its disk is at its limit with %.0f operations and %.1f MiB a second; its peers have served over %d times as much",
		work.operations, work.kibibytes/1024, weakDiskFactor)}
}
