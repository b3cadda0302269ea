package pubsub

import (
	"context"

	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client"
)

// feed is a watch of the broker. It ends if it cannot continue without a gap. The broker's mutex guards the fields below cancel,
// and is held during onChange and onFailure.
type feed struct {
	keys             client.Range
	withInitialState bool
	// toleratesOffline says that the feed waits for partitions that are offline. They take no writes, and the other partitions still do.
	toleratesOffline bool
	onChange         func(*feed, *client.Change) // gets each put and delete
	onFailure        func(error)                 // follows the end, unless stop has caused it
	cancel           context.CancelFunc

	synced, stopped bool
	version         uint64 // onChange has had every change up to this version; only a feed of one key uses it
	err             error
	changed         chan struct{} // closed and replaced when another field changes
}

// startFeed runs a feed, and returns it. The caller holds the mutex.
func (b *Broker) startFeed(f *feed) *feed {
	ctx, cancel := context.WithCancel(b.ctx)
	f.cancel, f.changed = cancel, make(chan struct{})
	b.running.Go(func() {
		defer cancel()
		err := b.runFeed(ctx, f)
		b.mu.Lock()
		defer b.mu.Unlock()
		f.err = kverr.Newf(kverr.Unavailable, "the gateway cannot receive messages: %v", err)
		f.notify()
		if !f.stopped {
			f.onFailure(err)
		}
	})
	return f
}

// stop ends a feed, which may be nil.
func (f *feed) stop() {
	if f != nil {
		f.stopped = true
		f.cancel()
	}
}

func (f *feed) notify() {
	close(f.changed)
	f.changed = make(chan struct{})
}

func (b *Broker) runFeed(ctx context.Context, f *feed) error {
	for changes, err := range b.config.Cluster.WatchBatches(ctx, f.keys, client.WatchOptions{Initial: f.withInitialState}) {
		if err != nil {
			return err
		}
		for i, change := range changes {
			b.mu.Lock() // for each change, because a batch can be large, and PUBLISH needs the mutex too
			err := f.apply(change)
			if i == len(changes)-1 {
				f.notify()
			}
			b.mu.Unlock()
			if err != nil {
				return err
			}
		}
	}
	return ctx.Err()
}

func (f *feed) apply(change *client.Change) error {
	switch stall := change.Stall; {
	case f.stopped:
		return context.Canceled
	case change.Kind == client.ChangeSynced:
		f.synced = true
	case change.Kind == client.ChangeReset && f.synced:
		return kverr.New(kverr.Unavailable, "the nodes no longer have the changes that this gateway lacks")
	case change.Kind == client.ChangeStalled && (!f.toleratesOffline || !f.synced || !stall.Offline):
		return kverr.New(kverr.Unavailable, stall.Reason)
	case change.Kind == client.ChangePut, change.Kind == client.ChangeDelete:
		f.onChange(f, change)
	}
	f.version = max(f.version, change.Version)
	return nil
}

// catchUp waits until a feed of one key has received every put that preceded the call. A subscription that begins
// afterwards gets no earlier message.
func (b *Broker) catchUp(ctx context.Context, f *feed) error {
	if err := b.awaitVersion(ctx, f, 0); err != nil {
		return err
	}
	last, err := b.config.Cluster.Head(ctx, f.keys.Prefix)
	switch {
	case kverr.CodeOf(err) == kverr.NotFound:
		return nil
	case err != nil:
		return err
	}
	return b.awaitVersion(ctx, f, last.Version)
}

// awaitVersion waits until a feed has begun, and has reached a version.
func (b *Broker) awaitVersion(ctx context.Context, f *feed, version uint64) error {
	for {
		b.mu.Lock()
		reached, err, changed := f.synced && f.version >= version, f.err, f.changed
		b.mu.Unlock()
		if err != nil || reached {
			return err
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return kverr.New(kverr.Unavailable, "a partition that the subscription needs does not answer: try again")
		}
	}
}

// keyRangeWithValues returns the range of one key with its values.
func keyRangeWithValues(key string) client.Range {
	r := client.OneKey([]byte(key))
	r.Values = true
	return r
}
