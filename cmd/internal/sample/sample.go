// Package sample is the sample traffic of `kring dev`. It loads keys over REST, and then reads and writes them at a steady
// rate.
//
// The traffic checks every acknowledged write: it reads the key at once, again before it overwrites the key, and once
// more when it stops. Each key has one writer, so that writer knows which values the key may have.
package sample

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kringdb/kring/cmd/internal/rest"
)

// Prefix begins every key of the traffic.
const Prefix = "sample/"

// Config sets the size of the traffic.
type Config struct {
	Keys, ValueBytes int
	Rate             int // requests a second after the load
	Writers          int // each owns a part of the keys, and sends one request at a time
}

// Default returns traffic of 100 MB. Three nodes and a browser on 2 cores keep up with its rate.
func Default() Config { return Config{Keys: 6_250, ValueBytes: 16_000, Rate: 400, Writers: 20} }

// keysOf returns the keys of a writer: from to to, without the last.
func (c Config) keysOf(writer int) (from, to int) {
	return writer * c.Keys / c.Writers, (writer + 1) * c.Keys / c.Writers
}

// Store has the calls that the traffic needs. *rest.Client implements it.
type Store interface {
	Get(ctx context.Context, key []byte) (rest.KeyResult, error)
	Put(ctx context.Context, key, value []byte, o rest.PutOptions) (rest.KeyResult, error)
}

// Phase is what the traffic does now.
type Phase string

// The phases, in their order. After Stopped, Start continues with the same keys and counts.
const (
	Off      Phase = "off" // it has never run
	Loading  Phase = "loading"
	Running  Phase = "running"
	Checking Phase = "checking" // it reads every key a last time
	Stopped  Phase = "stopped"
)

// Report has the counts since the first Start.
type Report struct {
	Phase      Phase `json:"phase"`
	Keys       int   `json:"keys"`
	ValueBytes int   `json:"value_bytes"`
	Rate       int   `json:"rate"`
	Loaded     int64 `json:"loaded"` // keys

	Requests     int64  `json:"requests"`
	Failed       int64  `json:"failed"`       // requests
	Acknowledged int64  `json:"acknowledged"` // writes
	Checked      int64  `json:"checked"`      // acknowledged writes whose key was read afterwards
	Lost         int64  `json:"lost"`         // acknowledged writes whose key was absent, older or damaged
	LastFailure  string `json:"last_failure,omitempty"`
	LastLoss     string `json:"last_loss,omitempty"`

	HotKeys    int    `json:"hot_keys,omitempty"`
	HotNode    string `json:"hot_node,omitempty"`    // their primary when they became hot
	HotSeconds int    `json:"hot_seconds,omitempty"` // how long they have been hot
}

// Traffic is the traffic of one cluster. Its methods may be called concurrently.
type Traffic struct {
	config    Config
	store     Store
	seed      uint64 // tells the values of this Traffic from those of an earlier one
	keyStates []keyState

	loadedKeys, requests, failedRequests, ackedWrites, checkedWrites, lostWrites atomic.Int64

	hotSpot atomic.Pointer[hotSpot] // nil: no key is hot

	mu                    sync.Mutex
	phase                 Phase
	lastFailure, lastLoss string
	stop                  chan struct{} // closed by Stop
	abort                 context.CancelFunc
	done                  chan struct{} // nil: it has never run
}

// New returns traffic that does not run yet.
func New(store Store, config Config) *Traffic {
	return &Traffic{config: config, store: store, seed: uint64(time.Now().UnixNano()), keyStates: make([]keyState, config.Keys), phase: Off}
}

// Start starts the traffic and returns at once. It does nothing unless the phase is Off or Stopped.
func (t *Traffic) Start() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.phase != Off && t.phase != Stopped {
		return
	}
	ctx, abort := context.WithCancel(context.Background())
	stop, ended := make(chan struct{}), make(chan struct{})
	t.phase, t.stop, t.abort, t.done = Loading, stop, abort, ended
	go func() {
		defer close(ended)
		defer abort()
		t.runWriters(ctx, stop, (*writer).load)
		t.advancePhase(Loading, Running)
		t.runWriters(ctx, stop, (*writer).run)
		t.runWriters(ctx, nil, (*writer).checkAll)
		t.advancePhase(Checking, Stopped)
	}()
}

// Stop ends the reads and writes, and returns at once. The traffic then checks every key.
func (t *Traffic) Stop() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.phase == Loading || t.phase == Running {
		t.phase = Checking
		close(t.stop)
		t.StopHotSpot()
	}
}

// Close ends the traffic without the last check, and waits until it has ended.
func (t *Traffic) Close() {
	t.Stop()
	t.mu.Lock()
	abort, ended := t.abort, t.done
	t.mu.Unlock()
	if ended != nil {
		abort()
		<-ended
	}
}

// Report returns the present counts.
func (t *Traffic) Report() Report {
	t.mu.Lock()
	defer t.mu.Unlock()
	// Each count is read before the one that bounds it.
	r := Report{
		Phase: t.phase, Keys: t.config.Keys, ValueBytes: t.config.ValueBytes, Rate: t.config.Rate, Loaded: t.loadedKeys.Load(),
		Lost: t.lostWrites.Load(), Checked: t.checkedWrites.Load(), Acknowledged: t.ackedWrites.Load(), Failed: t.failedRequests.Load(), Requests: t.requests.Load(),
		LastFailure: t.lastFailure, LastLoss: t.lastLoss,
	}
	if spot := t.hotSpot.Load(); spot != nil {
		r.HotKeys, r.HotNode, r.HotSeconds = len(spot.keys), spot.primary, int(time.Since(spot.startedAt).Seconds())
	}
	return r
}

func (t *Traffic) advancePhase(from, to Phase) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.phase == from {
		t.phase = to
	}
}

// runWriters runs work in all writers, and waits for them.
func (t *Traffic) runWriters(ctx context.Context, stop <-chan struct{}, work func(*writer, context.Context)) {
	var writers sync.WaitGroup
	for i := range t.config.Writers {
		w := &writer{Traffic: t, stopSignal: stop}
		w.firstKey, w.endKey = t.config.keysOf(i)
		writers.Go(func() { work(w, ctx) })
	}
	writers.Wait()
}
