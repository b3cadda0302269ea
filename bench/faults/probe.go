package faults

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/kringdb/kring/bench"
	"github.com/kringdb/kring/proto/kverr"
)

// Probe measures how long keys are not writable. Each key has one writer, which writes again soon after each answer.
type Probe struct {
	store             Store
	keys              []string
	meanPause         time.Duration
	clock             Clock
	writeGaps         *Gaps
	opCounter         *opCounter
	stop              chan struct{}
	wg                sync.WaitGroup
	lastAckedVersions []uint64 // version of each key's last acknowledged write
}

const probeValueBytes = 128

// NewProbe creates a probe of keys. The average time between two writes of a key is pause, which limits the precision.
func NewProbe(store Store, keys []string, pause time.Duration) *Probe {
	clock := NewClock()
	return &Probe{
		store: store, keys: keys, meanPause: pause, clock: clock, writeGaps: NewGaps(clock, len(keys)), opCounter: newOpCounter(),
		stop: make(chan struct{}), lastAckedVersions: make([]uint64, len(keys)),
	}
}

// Start starts the writers.
func (p *Probe) Start(ctx context.Context) {
	for i := range p.keys {
		p.wg.Go(func() { p.runWriter(ctx, i) })
	}
}

func (p *Probe) runWriter(ctx context.Context, i int) {
	random := rand.New(rand.NewPCG(uint64(i), 6))
	timer := time.NewTimer(time.Duration(random.Int64N(int64(2*p.meanPause) + 1)))
	defer timer.Stop()
	for counter := uint64(1); ; counter++ {
		select {
		case <-p.stop:
			return
		case <-ctx.Done():
			return
		case <-timer.C:
		}
		call := p.clock.Now()
		a, err := p.store.Put(ctx, p.keys[i], bench.AppendValue(nil, []byte(p.keys[i]), counter, probeValueBytes), PutOptions{})
		p.opCounter.record(kindPut, err, call)
		if err == nil {
			p.writeGaps.Acknowledged(i, call)
			p.lastAckedVersions[i] = a.Version
		}
		timer.Reset(time.Duration(random.Int64N(int64(2*p.meanPause) + 1)))
	}
}

// Gaps returns the measurement of the times without an acknowledged write. Its key i is the probe's i-th key.
func (p *Probe) Gaps() *Gaps { return p.writeGaps }

// Counts returns the writes so far.
func (p *Probe) Counts() Counts { return p.opCounter.snapshot() }

// Stop ends the writers and then reads every key. It returns an error if an acknowledged write is missing.
func (p *Probe) Stop(ctx context.Context) error {
	close(p.stop)
	p.wg.Wait()
	var reading errgroup.Group
	reading.SetLimit(auditWorkers)
	for i, key := range p.keys {
		reading.Go(func() error {
			a, err := readBack(ctx, p.store, key)
			switch {
			case kverr.CodeOf(err) == kverr.NotFound && p.lastAckedVersions[i] == 0:
				return nil
			case err != nil:
				return fmt.Errorf("key %q, acknowledged at version %d: %w", key, p.lastAckedVersions[i], err)
			case a.Version < p.lastAckedVersions[i]:
				return fmt.Errorf("key %q: acknowledged at version %d, there at %d", key, p.lastAckedVersions[i], a.Version)
			}
			_, err = bench.CheckValue([]byte(key), a.Value)
			return err //nolint:wrapcheck // it names the key
		})
	}
	return reading.Wait() //nolint:wrapcheck // the functions above return complete errors
}
