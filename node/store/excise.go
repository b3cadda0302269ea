package store

import (
	"context"
	"errors"
	"io"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kringdb/kring/node/store/internal/diskio"
)

// excisions lets a repair replace a range of Pebble's keys in all levels, without reading the old tables. Pebble calls
// that to excise. It is atomic on disk, but not for readers:
//
//   - For a moment, the old records are gone and the new ones are not visible. So reads outside of views begin here.
//   - Open snapshots lose the range. So a view must be checked after it was read (view.check).
type excisions struct {
	installs sync.RWMutex // held shared while an install writes, and exclusively from the reading of a range to its excision
	reads    sync.RWMutex // held exclusively during an excision; no other lock is taken while it is held
	count    atomic.Uint64
}

func (x *excisions) get(db *pebble.DB, key []byte) ([]byte, io.Closer, error) {
	x.reads.RLock()
	defer x.reads.RUnlock()
	return db.Get(key)
}

// newIter returns an iterator, which later excisions do not affect.
func (x *excisions) newIter(db *pebble.DB, o *pebble.IterOptions) (*pebble.Iterator, error) {
	x.reads.RLock()
	defer x.reads.RUnlock()
	return db.NewIter(o)
}

// replace replaces all records of s by those in tables. It is durable on return.
func (x *excisions) replace(db *pebble.DB, s span, tables []string) (err error) {
	x.reads.Lock()
	defer x.reads.Unlock()
	x.count.Add(1)
	if keys := (pebble.KeyRange{Start: s.from, End: s.to}); len(tables) == 0 {
		err = db.Excise(context.Background(), keys)
	} else {
		_, err = db.IngestAndExcise(context.Background(), tables, nil, nil, keys)
	}
	return diskio.DataError(err)
}

var errViewOutdated = confined(errors.New("store: a repair has replaced a table during the read"))

// check returns err, which is the result of reading v, unless an excision may have made that result wrong.
func (v *view) check(err error) error {
	if v.excisions.count.Load() != v.excised {
		return errViewOutdated
	}
	return err
}
