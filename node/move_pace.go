package node

import (
	"context"
	"sync"
	"time"

	"golang.org/x/time/rate"
	"google.golang.org/protobuf/proto"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

const (
	// defaultPlaces is how many snapshots are sent at once, and how many are received at once, unless the
	// coordinators send another number.
	defaultPlaces = 2
	// placePatience is how long a joiner's request waits for one of these places. After that, the joiner has to try
	// again.
	placePatience = 500 * time.Millisecond
	// paceBurst limits what may be sent at once after a pause, to what the limit allows in 1/paceBurst seconds.
	paceBurst = 10
)

// pacer limits what this node sends to joiners: the bytes per second, separately for partitions that lack copies, and
// the number of snapshots at once. The coordinators send these limits in their answers to heartbeats. They stay in
// force until new ones arrive. Before the first ones, only the number of snapshots is limited.
//
// One message may overdraw a bucket, so no message is too large to be sent.
type pacer struct {
	mu             sync.Mutex
	moves          *rate.Limiter // for rebalancing and drains
	rereplications *rate.Limiter
	rereplication  map[ring.PartitionID]bool // the partitions that use the bucket for re-replication
	places         int                       // for snapshots that this node sends
	taken          places
	changed        chan struct{} // closed and replaced when limits change or a place becomes free
	told           *kringv1.TransferLimits
	yieldsUntil    time.Time // see yield
}

// places counts the running snapshots.
type places struct{ all, rereplications int }

// free reports whether another snapshot may start. A re-replication waits only for others of its kind, because other moves
// may be very slow.
func (p *places) free(limit int, rereplication bool) bool {
	return p.all < limit || rereplication && p.rereplications < limit
}

func (p *places) add(n int, rereplication bool) {
	p.all += n
	if rereplication {
		p.rereplications += n
	}
}

func newPacer() *pacer {
	return &pacer{
		moves: rate.NewLimiter(rate.Inf, chunkBytes), rereplications: rate.NewLimiter(rate.Inf, chunkBytes),
		places: defaultPlaces, changed: make(chan struct{}),
	}
}

// tell sets the limits. Moves that are waiting use the new ones at once. It reports whether anything has changed.
func (p *pacer) tell(limits *kringv1.TransferLimits) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if limits == nil || p.told != nil && proto.Equal(limits, p.told) {
		return false
	}
	p.told = limits
	now := time.Now()
	setRate(p.moves, limits.GetBytesPerSecond(), now)
	setRate(p.rereplications, limits.GetRepairBytesPerSecond(), now)
	p.places = int(limits.GetTransfers())
	if p.places == 0 {
		p.places = defaultPlaces
	}
	p.rereplication = make(map[ring.PartitionID]bool, len(limits.GetRepairs()))
	for _, id := range limits.GetRepairs() {
		p.rereplication[ring.PartitionID(id)] = true
	}
	p.announce()
	return true
}

func setRate(l *rate.Limiter, bytesPerSecond uint64, now time.Time) {
	limit, burst := rate.Inf, chunkBytes
	if bytesPerSecond > 0 {
		limit, burst = rate.Limit(bytesPerSecond), max(chunkBytes, int(min(bytesPerSecond/paceBurst, 1<<30)))
	}
	if l.Limit() != limit {
		l.SetLimitAt(now, limit)
		l.SetBurstAt(now, burst)
	}
}

// announce makes everything that waits check again. mu must be held.
func (p *pacer) announce() {
	close(p.changed)
	p.changed = make(chan struct{})
}

func (p *pacer) bucket(id ring.PartitionID) *rate.Limiter {
	if p.rereplication[id] {
		return p.rereplications
	}
	return p.moves
}

// until returns how long a bucket stays overdrawn. mu must be held.
func until(l *rate.Limiter, now time.Time) time.Duration {
	limit := l.Limit()
	if limit == rate.Inf {
		return 0
	}
	tokens := l.TokensAt(now)
	if tokens > 0 {
		return 0
	}
	return time.Duration((1-tokens)/float64(limit)*float64(time.Second)) + 1
}

// draw takes bytes from a bucket, even if that overdraws it. mu must be held.
func draw(l *rate.Limiter, bytes int, now time.Time) {
	if l.Limit() == rate.Inf {
		return
	}
	for burst := l.Burst(); bytes > 0; bytes -= burst {
		l.ReserveN(now, min(bytes, burst))
	}
}

// try takes bytes for a partition if its bucket is not overdrawn. Otherwise it returns how long the bucket stays
// overdrawn, and a channel that is closed if that may have changed.
func (p *pacer) try(id ring.PartitionID, bytes int) (wait time.Duration, changed <-chan struct{}) {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	l := p.bucket(id)
	if wait := until(l, now); wait > 0 {
		return wait, p.changed
	}
	draw(l, bytes, now)
	return 0, nil
}

// wait waits until bytes of a partition may be sent, and takes them from its bucket. Whenever it has waited for every,
// it calls waiting, which can tell the joiner that the sender is alive.
func (p *pacer) wait(ctx context.Context, id ring.PartitionID, bytes int, every time.Duration, waiting func() error) error {
	for {
		after, changed := p.try(id, bytes)
		if after == 0 {
			return nil
		}
		timer := time.NewTimer(min(after, every))
		select {
		case <-ctx.Done():
			timer.Stop()
			return kverr.New(kverr.Canceled, "the joiner went away")
		case <-changed:
			timer.Stop()
		case <-timer.C:
			if after > every {
				if err := waiting(); err != nil {
					return err
				}
			}
		}
	}
}

// place takes one of the places for sending a snapshot of a partition. It waits at most placePatience for a free one. release frees
// the place.
func (p *pacer) place(ctx context.Context, id ring.PartitionID) (release func(), err error) {
	timer := time.NewTimer(placePatience)
	defer timer.Stop()
	for {
		p.mu.Lock()
		changed, rereplication := p.changed, p.rereplication[id]
		free := p.taken.free(p.places, rereplication)
		if free {
			p.taken.add(1, rereplication)
		}
		p.mu.Unlock()
		if free {
			return func() { p.leave(rereplication) }, nil
		}
		select {
		case <-ctx.Done():
			return nil, kverr.New(kverr.Canceled, "the joiner went away")
		case <-timer.C:
			return nil, kverr.Retry(kverr.Busy, moveBusyAfter, "this node has reached its limit of snapshots in transfer")
		case <-changed:
		}
	}
}

func (p *pacer) leave(rereplication bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.taken.add(-1, rereplication)
	p.announce()
}

// atOnce returns how many snapshots may be sent at once. As many may be received at once.
func (p *pacer) atOnce() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.places
}

// snapshotsApart returns the least time between the starts of two snapshots that this node receives.
func (p *pacer) snapshotsApart() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	return time.Duration(p.told.GetFetchesApartMicros()) * time.Microsecond
}

// yieldsToClients reports whether the coordinators pace moves for the sake of clients.
func (p *pacer) yieldsToClients() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.told.GetFetchesApartMicros() > 0
}

// linkPace applies the limits to what one link sends. It records how long something has to be held back.
type linkPace struct {
	pacer *pacer

	hold    time.Duration   // until the first held entries may be sent; 0: none are held
	changed <-chan struct{} // closed if that may be possible earlier
}

// reset forgets the held entries, before the next frame is collected.
func (l *linkPace) reset() { l.hold, l.changed = 0, nil }

// MaySend and Sent implement replica.Pace.
func (l *linkPace) MaySend(id ring.PartitionID) bool {
	l.pacer.mu.Lock()
	defer l.pacer.mu.Unlock()
	wait := until(l.pacer.bucket(id), time.Now())
	if wait == 0 {
		return true
	}
	if l.hold == 0 || wait < l.hold {
		l.hold = wait
	}
	if l.changed == nil {
		l.changed = l.pacer.changed
	}
	return false
}

func (l *linkPace) Sent(id ring.PartitionID, bytes int) {
	l.pacer.mu.Lock()
	defer l.pacer.mu.Unlock()
	draw(l.pacer.bucket(id), bytes, time.Now())
}
