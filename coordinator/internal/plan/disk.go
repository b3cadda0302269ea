package plan

import (
	"math"
	"time"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// A disk is low below the coordinators' minimum, and full below the node's own reserve, which is half as much by default. Either
// state begins at once, and ends at a quarter more. The partition map remembers the state for the next leader.
//
// Free space counts only when it has lasted for one to two diskPeriods. So neither a disk at a threshold nor a program that
// takes and returns space moves anything back and forth.
const diskSpaceWindow = 10 * time.Second

// A move for balance leaves 1/growthReserveDivisor of a node's data free, so that its growth does not push the copy out again at once.
const growthReserveDivisor = 20

const unknownFree = math.MaxInt64 / 2

// Disk is what the leader has heard of a node's disk.
type Disk struct {
	load         *kringv1.Load // the newest; nil: none
	minFree      int64
	periodMinima [2]diskSpace // the minima in the present period and in the one before
	periodStart  time.Time
}

// diskSpace is the free space of a disk, alone and together with the node's own data. The sum shows what other programs leave.
type diskSpace struct{ free, freePlusData int64 }

func (s diskSpace) min(b diskSpace) diskSpace {
	return diskSpace{min(s.free, b.free), min(s.freePlusData, b.freePlusData)}
}

// Heard returns d after a heartbeat. A disk is low below minFree bytes.
func (d Disk) Heard(load *kringv1.Load, minFree uint64, now time.Time) Disk {
	free := diskSpace{freeBytesOf(load), freeBytesOf(load) + int64(load.GetBytesOnDisk())}
	switch {
	case d.load == nil:
		d.periodMinima, d.periodStart = [2]diskSpace{free, free}, now
	case now.Sub(d.periodStart) >= diskSpaceWindow:
		d.periodMinima, d.periodStart = [2]diskSpace{free, d.periodMinima[0]}, now
	}
	d.load, d.minFree, d.periodMinima[0] = load, int64(minFree), free.min(d.periodMinima[0])
	return d
}

// freeBytesOf returns the free bytes of a disk, or -1 if it is full. A report of zero bytes means that they are unknown.
func freeBytesOf(load *kringv1.Load) int64 {
	switch {
	case load.GetDiskFull():
		return -1
	case load.GetDiskFreeBytes() == 0:
		return unknownFree
	}
	return int64(min(load.GetDiskFreeBytes(), unknownFree))
}

// Judge sets the fields of c that describe m's disk.
func (d Disk) Judge(c *Condition, m *ring.Member) {
	if d.load == nil {
		return
	}
	least, data := d.periodMinima[0].min(d.periodMinima[1]), int64(d.load.GetBytesOnDisk())
	lasting, endsLow := min(least.free, least.freePlusData-data), d.minFree+d.minFree/4
	c.NoSpace = d.load.GetDiskFull() || m.Full && lasting < endsLow/2
	c.Full = c.NoSpace || freeBytesOf(d.load) < d.minFree || m.Reluctant && lasting < endsLow
	c.Room = ring.Room{Ample: lasting - endsLow - data/growthReserveDivisor, Tight: lasting - endsLow/2}
	c.Reported = true
}
