// Package frozen keeps states of partitions that clients read over several requests, as an export of a busy collection does.
package frozen

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/kringdb/kring/node/store"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

// States has the frozen states of a node. Each keeps overwritten data on the disk, so their number and their time are bounded.
type States struct {
	Store             store.Store
	MaxKeys, MaxBytes int // limits of one answer

	mu     sync.Mutex
	states []*frozenState // the least recently used first
}

type frozenState struct {
	store.Frozen
	id                    uint64
	partition             ring.PartitionID
	createdAt, lastUsedAt time.Time
}

const (
	maxStates = 16
	MaxIdle   = 15 * time.Second // a reader that pauses for longer must begin with another state
	maxAge    = time.Hour
)

var errStateReleased = kverr.New(kverr.PreconditionFailed, "the node no longer has the frozen state: freeze another one")

// Scan serves a listing with ScanRequest.frozen.
func (f *States) Scan(partitions []ring.PartitionID, req *kringv1.ScanRequest) (store.Scanned, error) {
	if len(partitions) != 1 || len(req.GetKeys()) > f.MaxKeys {
		return store.Scanned{}, kverr.Newf(kverr.BadRequest, "a frozen state has one partition, and a request at most %d keys", f.MaxKeys)
	}
	state := f.getAndTouch(req.GetFrozen(), partitions[0])
	switch {
	case state == nil && len(req.GetKeys()) == 0:
		frozen, err := f.Store.Freeze(partitions[0])
		if err != nil {
			return store.Scanned{}, err
		}
		return store.Scanned{}, f.add(&frozenState{frozen, req.GetFrozen(), partitions[0], time.Now(), time.Now()})
	case state == nil:
		return store.Scanned{}, errStateReleased
	}
	keys := slices.DeleteFunc(req.GetKeys(), func(key []byte) bool { // the caller's rights cover only the range
		return bytes.Compare(key, req.GetFrom()) < 0 || len(req.GetTo()) > 0 && bytes.Compare(key, req.GetTo()) >= 0
	})
	slices.SortFunc(keys, bytes.Compare)
	found, err := state.Read(keys, f.MaxBytes)
	if errors.Is(err, store.ErrThawed) {
		err = errStateReleased
	}
	return found, err
}

func (f *States) getAndTouch(id uint64, p ring.PartitionID) *frozenState {
	f.mu.Lock()
	defer f.mu.Unlock()
	i := slices.IndexFunc(f.states, func(s *frozenState) bool { return s.id == id && s.partition == p })
	if i < 0 {
		return nil
	}
	state := f.states[i]
	f.states, state.lastUsedAt = append(slices.Delete(f.states, i, i+1), state), time.Now()
	return state
}

func (f *States) add(state *frozenState) error {
	f.mu.Lock()
	f.states = append(f.states, state)
	surplus := len(f.states) - maxStates
	f.mu.Unlock()
	return f.closeMatching(func(*frozenState) bool { surplus--; return surplus >= 0 })
}

// closeMatching closes the states for which ends returns true.
func (f *States) closeMatching(ends func(*frozenState) bool) (err error) {
	var ended []*frozenState
	f.mu.Lock()
	f.states = slices.DeleteFunc(f.states, func(s *frozenState) bool {
		if !ends(s) {
			return false
		}
		ended = append(ended, s)
		return true
	})
	f.mu.Unlock()
	for _, s := range ended {
		err = errors.Join(err, s.Close())
	}
	return err
}

// Run ends old and unused frozen states until ctx ends, and then all. On a full disk, a state lasts only MaxIdle.
func (f *States) Run(ctx context.Context) error {
	ticks := time.Tick(MaxIdle / 3)
	for ctx.Err() == nil {
		select {
		case <-ticks:
		case <-ctx.Done():
		}
		err := f.closeMatching(func(s *frozenState) bool {
			age := time.Since(s.createdAt)
			return ctx.Err() != nil || time.Since(s.lastUsedAt) > MaxIdle || age > maxAge || age > MaxIdle && f.Store.Full()
		})
		if err != nil {
			return err
		}
	}
	return nil
}
