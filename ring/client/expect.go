package client

import (
	"context"
	"time"

	"github.com/kringdb/kring/proto/kverr"
)

// maxMissed is how many streams in a row may end without an expected version before the watcher drops the version. A
// cluster has no more coordinators than that. If the version exists, the next answer names it again.
const maxMissed = 5

// expectation is a version of the partition map that a coordinator's answer named and that the stream has not sent yet.
// It exposes a coordinator that is cut off from the others. Watchers can still reach such a coordinator, and would
// otherwise follow it forever.
type expectation struct {
	version uint64      // 0: none
	missed  int         // streams ended because of it
	timer   *time.Timer // runs while version is expected and a stream is open
	cancel  context.CancelCauseFunc
}

// Expect tells the watcher that the partition map has reached version, according to a coordinator. If the current
// stream does not send it within WatcherConfig.ExpectWithin, the watcher ends the stream and tries another coordinator.
// Answers to calls through WatcherConfig.Coordinators call Expect automatically. Expect does not block.
func (w *Watcher) Expect(version uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	// The watcher expects one version at a time. If newer ones replaced it, a stream whose map changes constantly would
	// look stuck.
	if w.expected.version != 0 || w.holds(version) {
		return
	}
	w.expected.version = version
	if w.expected.cancel != nil {
		w.expected.timer = time.AfterFunc(w.cfg.ExpectWithin, w.overdue)
	}
}

// holds reports whether the watcher has reached version. Called with mu held.
func (w *Watcher) holds(version uint64) bool {
	return version == 0 || w.base != nil && w.base.Version >= version
}

// overdue ends the stream, because it did not send the expected version in time.
func (w *Watcher) overdue() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.expected.version == 0 || w.expected.cancel == nil {
		return
	}
	held := uint64(0)
	if w.base != nil {
		held = w.base.Version
	}
	version := w.expected.version
	w.expected.missed++
	if w.expected.missed >= maxMissed {
		w.expected.version, w.expected.missed = 0, 0
	}
	w.expected.cancel(kverr.Newf(kverr.Unavailable, "its partition map is behind: version %d is known to be decided, and it stays at %d or below "+
		"for %s", version, held, w.cfg.ExpectWithin))
}

// begin starts the timer of a new stream if a version is expected. end undoes what begin did.
func (w *Watcher) begin(cancel context.CancelCauseFunc) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.expected.cancel = cancel
	if w.expected.version != 0 {
		w.expected.timer = time.AfterFunc(w.cfg.ExpectWithin, w.overdue)
	}
}

func (w *Watcher) end() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.expected.cancel = nil
	w.stopTimer()
}

// reached ends the expectation if base fulfils it. Called with mu held, after base has changed.
func (w *Watcher) reached() {
	if w.expected.version != 0 && w.holds(w.expected.version) {
		w.expected.version, w.expected.missed = 0, 0
		w.stopTimer()
	}
}

func (w *Watcher) stopTimer() {
	if w.expected.timer != nil {
		w.expected.timer.Stop()
		w.expected.timer = nil
	}
}
