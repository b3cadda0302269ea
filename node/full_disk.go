package node

import (
	"bytes"
	"slices"

	"github.com/kringdb/kring/node/entry"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// A node with a full disk always serves reads and deletes. It also serves the puts that help to free space: those that make a
// value smaller or give it an expiry. Each of them takes space in the log for a while. So they end when half of the reserve is used.

// transientPrefixes have the keys with which gateways serve Redis's SCAN and messages. They hold no data, and expire soon.
var transientPrefixes = [][]byte{[]byte(".redis/cursors/"), []byte(".redis/{pubsub}/")}

// hasRoom reports whether the disk has room for a checked request. The other partitions of a transaction ask their own disks.
func (d diskReader) hasRoom(r *request, req *kringv1.Request) bool {
	if !isMutation(req.Op) || req.Op == kringv1.Op_OP_DELETE || !d.Full() {
		return true
	}
	switch p := ring.PartitionID(req.Partition); req.Op {
	case kringv1.Op_OP_PUT:
		return d.Admits(p, []entry.Entry{r.mutation.entry})
	case kringv1.Op_OP_TRANSACT:
		return d.Admits(p, r.mutation.entry.Parts)
	}
	return req.Op == kringv1.Op_OP_TOUCH && !d.exhausted()
}

// Admits reports whether a full disk takes these writes. It compares them with the applied state, which is exact enough for that.
func (d diskReader) Admits(p ring.PartitionID, writes []entry.Entry) bool {
	for i := range writes {
		if w := &writes[i]; w.Op == entry.OpPut && (d.exhausted() || d.grows(p, w)) {
			return false
		}
	}
	return true
}

func (d diskReader) grows(p ring.PartitionID, put *entry.Entry) bool {
	if slices.ContainsFunc(transientPrefixes, func(prefix []byte) bool { return bytes.HasPrefix(put.Key, prefix) }) {
		return false
	}
	old, size, exists, err := d.store.Head(p, put.Key)
	if err != nil || !exists {
		return true // a key that cannot be read is no reason to use the reserve
	}
	growth := len(put.Value) + bytesBesideExpiry(put.Attributes) - size - bytesBesideExpiry(old.Attributes)
	return growth > 0 || growth == 0 && put.Attributes.ExpiresMillis == 0
}

func bytesBesideExpiry(a entry.Attributes) int {
	a.ExpiresMillis = 0
	return a.EncodedBytes()
}

// exhausted reports whether half of the reserve is used. A store that cannot tell counts as exhausted.
func (d diskReader) exhausted() bool {
	s, ok := d.store.(interface{ Exhausted() bool })
	return !ok || s.Exhausted()
}
