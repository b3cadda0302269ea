package store

import (
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kringdb/kring/node/internal/cold"
	"github.com/kringdb/kring/ring"
)

// Frozen is one state of a partition. It is safe for concurrent use.
type Frozen interface {
	// Read returns those of the keys that exist, with their values: as many as fit maxBytes, but at least one.
	Read(keys [][]byte, maxBytes int) (Scanned, error)
	Close() error
}

// ErrThawed means that a Frozen was closed, or that a repair has made it invalid.
var ErrThawed = errors.New("store: the frozen state has ended")

func (d *diskStore) Freeze(id ring.PartitionID) (Frozen, error) {
	if err := d.rlockIfOpen(); err != nil {
		return nil, err
	}
	defer d.closeMu.RUnlock()
	s, err := d.beginSnapshot(id)
	if err != nil {
		return nil, err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	s.needsNoLog = true
	return s, nil
}

func (s *diskSnapshot) Read(keys [][]byte, maxBytes int) (Scanned, error) {
	if err := s.store.rlockIfOpen(); err != nil {
		return Scanned{}, err
	}
	defer s.store.closeMu.RUnlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.view == nil {
		return Scanned{}, ErrThawed
	}
	out, err := s.readKeys(keys, maxBytes)
	if s.view.checkNotExcised(nil) != nil {
		return Scanned{}, ErrThawed
	}
	if err != nil {
		return Scanned{}, s.store.handleReadError(fmt.Errorf("partition %d: %w", s.partition, err))
	}
	return out, nil
}

var errReadLimitReached = errors.New("store: the answer is full")

// readKeys is Read with mu held. It reads large values only when it knows that they fit.
func (s *diskSnapshot) readKeys(keys [][]byte, maxBytes int) (out Scanned, err error) {
	read := make([]*ScannedKey, len(keys)) // Each begins its calls in order, so no key before the limit is left out
	var size atomic.Int64
	var failure atomic.Pointer[error]
	err = s.store.device.Each(len(keys), func(i int) error {
		k := &ScannedKey{Key: keys[i]}
		switch err := s.view.get(appendDataKey(nil, s.partition, s.generation, k.Key), k, cold.UnmeteredBytes); {
		case errors.Is(err, pebble.ErrNotFound):
			return nil
		case err != nil:
			failure.Store(&err) // Each may return errReadLimitReached instead
			return err
		}
		read[i] = k
		if size.Add(int64(len(k.Key)+k.Size)) >= int64(maxBytes) {
			return errReadLimitReached
		}
		return nil
	})
	if err != nil && failure.Load() != nil {
		return Scanned{}, *failure.Load()
	}
	for i := 0; i < len(keys) && !out.More; i++ {
		if k := read[i]; k != nil {
			out.Keys, maxBytes = append(out.Keys, *k), maxBytes-len(k.Key)-k.Size
			out.More = maxBytes <= 0 && i+1 < len(keys)
		}
	}
	return out, s.store.device.Each(len(out.Keys), func(i int) error {
		if k := &out.Keys[i]; k.Size > cold.UnmeteredBytes {
			return s.view.get(appendDataKey(nil, s.partition, s.generation, k.Key), k, k.Size)
		}
		return nil
	})
}
