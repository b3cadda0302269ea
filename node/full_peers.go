package node

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/kringdb/kring/node/replica"
	"github.com/kringdb/kring/ring"
)

// A follower must log whatever its primary sends, so it cannot protect its own disk. Each frame therefore says whether the
// sender's disk is full. A primary treats the full disk of an in-sync follower like its own. If other nodes have room, the
// coordinators set the follower aside, and it leaves the in-sync set. Otherwise it stays, and receives the deletes that free its space.

// pressure says how full a disk is.
type pressure uint32

const (
	pressureNone      pressure = iota
	pressureFull               // it takes only writes that free space
	pressureExhausted          // it takes only deletes
)

// hopelessBytes is the free space below which a node no longer asks its peers to refuse writes. They stopped long before, so
// another program has filled the disk. The node is about to stop, and the cluster should continue without it.
const hopelessBytes = 4 << 20

// fullPeers knows the peers whose disks are full. It is safe for concurrent use.
type fullPeers struct {
	table    *atomic.Pointer[ring.Table]
	hopeless atomic.Bool // this node's own disk, as of the last upkeep

	mu   sync.Mutex                                // of changes
	full atomic.Pointer[map[ring.Replica]pressure] // nil: there is none
}

func (f *fullPeers) set(peer ring.Replica, p pressure) {
	if full := f.full.Load(); full == nil && p == pressureNone || full != nil && (*full)[peer] == p {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	next := map[ring.Replica]pressure{}
	if old := f.full.Load(); old != nil {
		next = maps.Clone(*old)
	}
	next[peer] = p
	maps.DeleteFunc(next, func(_ ring.Replica, p pressure) bool { return p == pressureNone })
	if len(next) == 0 {
		f.full.Store(nil)
	} else {
		f.full.Store(&next)
	}
}

// fullest returns the in-sync follower of a partition whose disk is fullest.
func (f *fullPeers) fullest(id ring.PartitionID) (node ring.NodeID, most pressure) {
	full, t := f.full.Load(), f.table.Load()
	if full == nil || t == nil || int(id) >= len(t.Partitions) {
		return "", pressureNone
	}
	for _, r := range t.Partitions[id].InSync {
		if p := (*full)[r]; p > most {
			node, most = r.Node, p
		}
	}
	return node, most
}

// toldPressure returns what this node's frames say about its disk.
func (n *Node) toldPressure() pressure {
	if n.fullPeers.hopeless.Load() {
		return pressureNone
	}
	return n.disk().ownPressure()
}

// spareDisk removes from a frame what an exhausted disk would log as a joiner. No write waits for a joiner, and the primary
// sends the entries again.
func (n *Node) spareDisk(f *replica.Frame) {
	t := n.table.Load()
	if t == nil || n.disk().ownPressure() != pressureExhausted {
		return
	}
	f.Appends = slices.DeleteFunc(f.Appends, func(a replica.Append) bool {
		return int(a.Partition) < len(t.Partitions) && a.Epoch <= t.Partitions[a.Partition].Epoch && t.Partitions[a.Partition].IsJoining(n.self())
	})
}
