package node

import (
	"bytes"
	"slices"

	"github.com/kringdb/kring/internal/ownkeys"
	"github.com/kringdb/kring/internal/tree"
	"github.com/kringdb/kring/node/internal/entry"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// A node with a full disk always serves reads and deletes. It also serves the puts that help to free space: those that make a
// value smaller or give it an expiry. Each of them takes space in the log for a while. So when half of the reserve is used,
// only those puts continue that free more than they write. Without them, a deleted tree would keep its pages.

// transientPrefixes have the keys with which gateways serve Redis's SCAN and messages. They hold no data, and expire soon.
var transientPrefixes = [][]byte{[]byte(ownkeys.CursorsPrefix), []byte(ownkeys.MessagesPrefix)}

// maxStandbyRecordBytes is more than the record of a standby with the most partitions takes.
const maxStandbyRecordBytes = 128 << 10

func (n *Node) diskReader() diskReader {
	return diskReader{store: n.cfg.Store, peerDisks: &n.peerDisks, diskReads: n.diskReads}
}

// fullestReplica returns the in-sync copy of a partition whose disk is fullest.
func (d diskReader) fullestReplica(p ring.PartitionID) (ring.NodeID, diskPressure) {
	node, maxPressure := d.peerDisks.fullestFollower(p)
	if own := d.localDiskPressure(); own != pressureNone && own >= maxPressure {
		return d.store.Identity().Node, own
	}
	return node, maxPressure
}

// nodeWithoutSpace returns the node whose disk has no room for a checked request, or "". The other partitions of a transaction ask
// for themselves.
func (d diskReader) nodeWithoutSpace(r *request, req *kringv1.Request) ring.NodeID {
	if !isMutation(req.Op) || req.Op == kringv1.Op_OP_DELETE {
		return ""
	}
	p := ring.PartitionID(req.Partition)
	node, maxPressure := d.fullestReplica(p)
	switch {
	case maxPressure == pressureNone,
		req.Op == kringv1.Op_OP_TOUCH && maxPressure == pressureFull && len(answerOf(req)) == 0:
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
	node, maxPressure := d.fullestReplica(p)
	if maxPressure == pressureNone {
		return ""
	}
	// The record of a standby is small, and comes with every delete.
	writes = slices.DeleteFunc(slices.Clone(writes), func(w entry.Entry) bool {
		return bytes.HasPrefix(w.Key, []byte(ownkeys.StandbyPrefix)) && len(w.Value) <= maxStandbyRecordBytes
	})
	if maxPressure < pressureExhausted && d.addsNoBytes(p, writes) || d.freesSpace(p, writes) {
		return ""
	}
	return node
}

// addsNoBytes reports whether the data is no larger after the writes.
func (d diskReader) addsNoBytes(p ring.PartitionID, writes []entry.Entry) bool {
	ofTrees := 0
	for i := range writes {
		switch w := &writes[i]; {
		case tree.IsHead(w.Attributes.ContentType) || isTreePage(w):
			growth, _ := d.sizeDelta(p, w)
			ofTrees += growth
		case w.Op == entry.OpPut && d.needsMoreSpace(p, w):
			return false
		}
	}
	return ofTrees <= 0 // a removal from a tree can enlarge single pages, by a merge
}

// freesSpace reports whether the writes are deletes, or free more bytes than their puts take in the log. So a script that removes
// many jobs may also write its event.
func (d diskReader) freesSpace(p ring.PartitionID, writes []entry.Entry) bool {
	if !slices.ContainsFunc(writes, func(w entry.Entry) bool { return w.Op == entry.OpPut }) {
		return true
	}
	written, ofKeys, ofPages, ofItems := 0, 0, 0, 0
	for i := range writes {
		w := &writes[i]
		growth, exists := d.sizeDelta(p, w)
		if w.Op == entry.OpPut {
			written += len(w.Value)
		}
		switch {
		case isTreePage(w):
			ofPages -= growth
		case w.Op == entry.OpPut && !exists:
			ofKeys -= len(w.Key) + growth
		default:
			ofKeys -= growth
		}
		if tree.IsHead(w.Attributes.ContentType) {
			ofItems += d.removedTreeBytes(p, w)
		}
	}
	return ofKeys+max(ofPages, ofItems) > written // the items include those of subtrees that a sweeper deletes later
}

// removedTreeBytes returns by how many bytes the put of a head makes its tree smaller.
func (d diskReader) removedTreeBytes(p ring.PartitionID, put *entry.Entry) int {
	stored, exists, err := d.store.Get(p, put.Key)
	if err != nil || !exists {
		return 0
	}
	return tree.RemovedBytes(string(stored.Value), string(put.Value))
}

func isTreePage(w *entry.Entry) bool { return tree.UserKey(w.Key, nil) == nil }

func (d diskReader) needsMoreSpace(p ring.PartitionID, put *entry.Entry) bool {
	if slices.ContainsFunc(transientPrefixes, func(prefix []byte) bool { return bytes.HasPrefix(put.Key, prefix) }) {
		return false
	}
	growth, exists := d.sizeDelta(p, put)
	return !exists || growth > 0 || growth == 0 && put.Attributes.ExpiresMillis == 0
}

// sizeDelta returns how many bytes a write adds to its key. A key that cannot be read counts as absent.
func (d diskReader) sizeDelta(p ring.PartitionID, w *entry.Entry) (bytes int, exists bool) {
	if w.Op != entry.OpPut && w.Op != entry.OpDelete {
		return 0, false
	}
	bytes = len(w.Value) + attributeBytesWithoutExpiry(w.Attributes)
	old, size, exists, err := d.store.Head(p, w.Key)
	if err != nil || !exists {
		return bytes, false
	}
	return bytes - size - attributeBytesWithoutExpiry(old.Attributes), true
}

func attributeBytesWithoutExpiry(a entry.Attributes) int {
	a.ExpiresMillis = 0
	return a.EncodedBytes()
}

// localDiskPressure returns how full this node's disk is. A full store that cannot tell more counts as exhausted.
func (d diskReader) localDiskPressure() diskPressure {
	if !d.Full() {
		return pressureNone
	}
	if !d.store.Exhausted() {
		return pressureFull
	}
	return pressureExhausted
}
