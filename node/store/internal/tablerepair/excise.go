package tablerepair

import (
	"context"
	"io"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kringdb/kring/node/store/internal/diskio"
	"github.com/kringdb/kring/node/store/internal/keyspan"
)

// Excisions lets a repair replace a range of Pebble's keys in all levels, without reading the old tables. Pebble calls
// that to excise. It is atomic on disk, but not for readers:
//
//   - For a moment, the old records are gone and the new ones are not visible. So reads outside of snapshots begin here.
//   - Open snapshots lose the range. So the reader of a snapshot must compare Count before and after its reads.
type Excisions struct {
	readMu sync.RWMutex // held exclusively during an excision; no other lock is taken while it is held
	count  atomic.Uint64
}

// Count returns the number of excisions so far.
func (e *Excisions) Count() uint64 { return e.count.Load() }

func (e *Excisions) Get(db *pebble.DB, key []byte) ([]byte, io.Closer, error) {
	e.readMu.RLock()
	defer e.readMu.RUnlock()
	return db.Get(key)
}

// NewIter returns an iterator, which later excisions do not affect.
func (e *Excisions) NewIter(db *pebble.DB, o *pebble.IterOptions) (*pebble.Iterator, error) {
	e.readMu.RLock()
	defer e.readMu.RUnlock()
	return db.NewIter(o)
}

// replace replaces all records of s by those in tables. It is durable on return.
func (e *Excisions) replace(db *pebble.DB, s keyspan.Span, tables []string) (err error) {
	e.readMu.Lock()
	defer e.readMu.Unlock()
	e.count.Add(1)
	if keys := (pebble.KeyRange{Start: s.From, End: s.To}); len(tables) == 0 {
		err = db.Excise(context.Background(), keys)
	} else {
		_, err = db.IngestAndExcise(context.Background(), tables, nil, nil, keys)
	}
	return diskio.WrapPebbleError(err)
}
