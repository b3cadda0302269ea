package capacity

import "github.com/kringdb/kring/ring"

// diskSpace is the data of the nodes on one file system.
type diskSpace struct {
	usedBytes float64
	nodes     int
}

// measureDisks sums the data on each file system, and divides its time between the nodes.
func (m *Model) measureDisks() {
	m.disks = map[uint64]diskSpace{}
	for _, r := range m.reports {
		d := m.disks[r.Meter.diskID()]
		m.disks[r.Meter.diskID()] = diskSpace{d.usedBytes + float64(r.Load.GetBytesOnDisk()), d.nodes + 1}
	}
	// A node's time includes its waits for the operations of the others, so the sum can exceed the time that passed.
	times := map[uint64]float64{}
	for _, n := range m.known {
		times[n.disk] += n.diskTime
	}
	for _, n := range m.known {
		if n.disk != 0 {
			n.diskTime /= max(times[n.disk], 1)
		}
	}
}

// spaces compares the data on each node's disk with what fits until the disk is low. It omits a node whose free space
// is not known. The data has grown by addedBytes, and the copies are those of p.
func (m *Model) spaces(p placement, addedBytes map[ring.NodeID]int64) map[ring.NodeID]usage {
	addedToDisks := map[uint64]int64{}
	for id, bytes := range addedBytes {
		if m.table.Member(id) == nil {
			addedToDisks[m.newNode.disk] += bytes
		} else {
			addedToDisks[m.reports[id].Meter.diskID()] += bytes
		}
	}
	spaces := make(map[ring.NodeID]usage, len(m.reports))
	for id, r := range m.reports {
		if r.Load.GetDiskFreeBytes() == 0 && !r.Load.GetDiskFull() {
			continue
		}
		disk, added := diskSpace{float64(r.Load.GetBytesOnDisk()), 1}, addedBytes[id]
		if shared := r.Meter.diskID(); shared != 0 {
			disk, added = m.disks[shared], addedToDisks[shared]
		}
		size := disk.usedBytes
		if !r.Load.GetDiskFull() {
			size += max(float64(r.Load.GetDiskFreeBytes())-float64(m.minFreeBytes), 0)
		}
		switch {
		case p.shares[id].copy == 0 && m.present.shares[id].copy > 0: // it gives all its data away
			spaces[id] = usage{}
		case size == 0:
			spaces[id] = usage{part: 1}
		default:
			spaces[id] = usage{part: max(disk.usedBytes+float64(added), 0) / size, sharedWith: disk.nodes - 1}
		}
	}
	return spaces
}
