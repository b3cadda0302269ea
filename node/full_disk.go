package node

import (
	"bytes"
	"slices"

	"github.com/kringdb/kring/internal/ownkeys"
	"github.com/kringdb/kring/internal/tree"
	"github.com/kringdb/kring/node/entry"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// A node with a full disk always serves reads and deletes. It also serves the puts that help to free space: those that make a
// value smaller or give it an expiry. Each of them takes space in the log for a while. So they end when half of the reserve is used.

// transientPrefixes have the keys with which gateways serve Redis's SCAN and messages. They hold no data, and expire soon.
var transientPrefixes = [][]byte{[]byte(ownkeys.Cursors), []byte(ownkeys.Messages)}

func (n *Node) disk() diskReader { return diskReader{n.cfg.Store, &n.fullPeers} }

// fullest returns the in-sync copy of a partition whose disk is fullest.
func (d diskReader) fullest(p ring.PartitionID) (ring.NodeID, pressure) {
	node, most := d.peers.fullest(p)
	if own := d.ownPressure(); own != pressureNone && own >= most {
		return d.store.Identity().Node, own
	}
	return node, most
}

// lacksRoom returns the node whose disk has no room for a checked request, or "". The other partitions of a transaction ask
// for themselves.
func (d diskReader) lacksRoom(r *request, req *kringv1.Request) ring.NodeID {
	if !isMutation(req.Op) || req.Op == kringv1.Op_OP_DELETE {
		return ""
	}
	p := ring.PartitionID(req.Partition)
	node, most := d.fullest(p)
	switch {
	case most == pressureNone, req.Op == kringv1.Op_OP_TOUCH && most == pressureFull:
		return ""
	case req.Op == kringv1.Op_OP_PUT:
		return d.Refuses(p, []entry.Entry{r.mutation.entry})
	case req.Op == kringv1.Op_OP_TRANSACT:
		return d.Refuses(p, r.mutation.entry.Parts)
	}
	return node
}

// Refuses returns the node whose full disk does not take these writes, or "". It compares them with the applied state, which
// is exact enough for that.
func (d diskReader) Refuses(p ring.PartitionID, writes []entry.Entry) ring.NodeID {
	node, most := d.fullest(p)
	ofTrees := 0
	for i := 0; most != pressureNone && i < len(writes); i++ {
		switch w := &writes[i]; {
		case w.Op == entry.OpPut && most >= pressureExhausted:
			return node
		case tree.IsHead(w.Attributes.ContentType) || tree.HiddenPrefixOf(w.Key) != "":
			growth, _ := d.growth(p, w)
			ofTrees += growth
		case w.Op == entry.OpPut && d.grows(p, w):
			return node
		}
	}
	if ofTrees > 0 { // a removal from a tree can enlarge single pages, by a merge
		return node
	}
	return ""
}

func (d diskReader) grows(p ring.PartitionID, put *entry.Entry) bool {
	if slices.ContainsFunc(transientPrefixes, func(prefix []byte) bool { return bytes.HasPrefix(put.Key, prefix) }) {
		return false
	}
	growth, exists := d.growth(p, put)
	return !exists || growth > 0 || growth == 0 && put.Attributes.ExpiresMillis == 0
}

// growth returns how many bytes a write adds to its key. A key that cannot be read counts as absent.
func (d diskReader) growth(p ring.PartitionID, w *entry.Entry) (bytes int, exists bool) {
	if w.Op != entry.OpPut && w.Op != entry.OpDelete {
		return 0, false
	}
	bytes = len(w.Value) + bytesBesideExpiry(w.Attributes)
	old, size, exists, err := d.store.Head(p, w.Key)
	if err != nil || !exists {
		return bytes, false
	}
	return bytes - size - bytesBesideExpiry(old.Attributes), true
}

func bytesBesideExpiry(a entry.Attributes) int {
	a.ExpiresMillis = 0
	return a.EncodedBytes()
}

// ownPressure returns how full this node's disk is. A full store that cannot tell more counts as exhausted.
func (d diskReader) ownPressure() pressure {
	if !d.Full() {
		return pressureNone
	}
	if s, ok := d.store.(interface{ Exhausted() bool }); ok && !s.Exhausted() {
		return pressureFull
	}
	return pressureExhausted
}
