package node

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/kringdb/kring/node/internal/replica"
	"github.com/kringdb/kring/ring"
)

// A follower must log whatever its primary sends, so it cannot protect its own disk. Each frame therefore says whether the
// sender's disk is full. A primary treats the full disk of an in-sync follower like its own. If other nodes have room, the
// coordinators sideline the follower, and it leaves the in-sync set. Otherwise it stays, and receives the deletes that
// free its space.

// diskPressure says how full a disk is.
type diskPressure uint32

const (
	pressureNone      diskPressure = iota
	pressureFull                   // it takes only writes that free space
	pressureExhausted              // it takes only deletes
)

// criticalFreeBytes is the free space below which a node no longer asks its peers to refuse writes. They stopped long before, so
// another program has filled the disk. The node is about to stop, and the cluster should continue without it.
const criticalFreeBytes = 4 << 20

// peerDisks knows the peers whose disks are full. It is safe for concurrent use.
type peerDisks struct {
	table             *atomic.Pointer[ring.Table]
	localDiskCritical atomic.Bool // this node's own disk, as of the last statsSample

	mu             sync.Mutex                                    // serializes changes
	pressureByPeer atomic.Pointer[map[ring.Replica]diskPressure] // nil: there is none
}

func (d *peerDisks) setPressure(peer ring.Replica, p diskPressure) {
	if full := d.pressureByPeer.Load(); full == nil && p == pressureNone || full != nil && (*full)[peer] == p {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	next := map[ring.Replica]diskPressure{}
	if old := d.pressureByPeer.Load(); old != nil {
		next = maps.Clone(*old)
	}
	next[peer] = p
	maps.DeleteFunc(next, func(_ ring.Replica, p diskPressure) bool { return p == pressureNone })
	if len(next) == 0 {
		d.pressureByPeer.Store(nil)
	} else {
		d.pressureByPeer.Store(&next)
	}
}

// fullestFollower returns the in-sync follower of a partition whose disk is fullest.
func (d *peerDisks) fullestFollower(id ring.PartitionID) (node ring.NodeID, maxPressure diskPressure) {
	full, t := d.pressureByPeer.Load(), d.table.Load()
	if full == nil || t == nil || int(id) >= len(t.Partitions) {
		return "", pressureNone
	}
	for _, r := range t.Partitions[id].InSync {
		if p := (*full)[r]; p > maxPressure {
			node, maxPressure = r.Node, p
		}
	}
	return node, maxPressure
}

// advertisedDiskPressure returns what this node's frames say about its disk.
func (n *Node) advertisedDiskPressure() diskPressure {
	if n.peerDisks.localDiskCritical.Load() {
		return pressureNone
	}
	return n.diskReader().localDiskPressure()
}

// dropJoinerAppendsIfExhausted removes from a frame what an exhausted disk would log as a joiner. No write waits for a joiner, and the primary
// sends the entries again.
func (n *Node) dropJoinerAppendsIfExhausted(f *replica.Frame) {
	t := n.table.Load()
	if t == nil || n.diskReader().localDiskPressure() != pressureExhausted {
		return
	}
	f.Appends = slices.DeleteFunc(f.Appends, func(a replica.Append) bool {
		return int(a.Partition) < len(t.Partitions) && a.Epoch <= t.Partitions[a.Partition].Epoch && t.Partitions[a.Partition].IsJoining(n.self())
	})
}
