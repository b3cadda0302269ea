// Package replayed passes the requests of log entries from the store's replay to the replication protocol.
//
// The replay reads the log once, in order. The protocol needs the recent requests of each partition, whose entries are
// scattered over the log. Without this index, a start would make one read of the disk for each entry.
package replayed

import (
	"slices"
	"sort"

	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/ring"
)

// Request is what the protocol needs of an entry at a start.
type Request struct {
	ID         entry.RequestID // zero: no client has requested the entry
	HybridTime uint64
	Number     int64
	Existed    bool
}

// Decode returns the request of an encoded entry.
func Decode(encoded []byte) (Request, error) {
	var e entry.Entry
	if err := entry.Decode(encoded, &e); err != nil {
		return Request{}, err
	}
	return Request{ID: e.Request, HybridTime: e.HybridTime, Number: e.Number(), Existed: e.Existed}, nil
}

// Store is a store that indexes requests during its replay.
type Store interface {
	// Replayed returns the request of an entry. If it returns false, the caller must read the entry.
	Replayed(p ring.PartitionID, seq uint64) (Request, bool)
}

// A RequestIndex takes about 24 MiB at most.
const entriesPerBlock, maxBlocks = 4096, 128

// RequestIndex holds the requests of the newest entries, by their addresses in the log. Unlike a sequence number, an address
// never passes to another entry, so truncations need no care.
type RequestIndex struct {
	blocks [][]indexEntry // all but the last are full
	count  int
}

type indexEntry struct {
	address uint64
	request Request
}

// Add records a request. Addresses must rise from call to call.
func (ri *RequestIndex) Add(address uint64, r Request) {
	if ri.count == entriesPerBlock*maxBlocks {
		ri.blocks = slices.Delete(ri.blocks, 0, 1)
		ri.count -= entriesPerBlock
	}
	if ri.count%entriesPerBlock == 0 {
		ri.blocks = append(ri.blocks, nil)
	}
	last := &ri.blocks[len(ri.blocks)-1]
	*last = append(*last, indexEntry{address, r})
	ri.count++
}

// Find returns the request at an address.
func (ri *RequestIndex) Find(address uint64) (Request, bool) {
	at := func(i int) *indexEntry { return &ri.blocks[i/entriesPerBlock][i%entriesPerBlock] }
	i := sort.Search(ri.count, func(i int) bool { return at(i).address >= address })
	if i == ri.count || at(i).address != address {
		return Request{}, false
	}
	return at(i).request, true
}
