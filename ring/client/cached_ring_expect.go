package client

import (
	"context"

	"github.com/kringdb/kring/internal/flow"
	"github.com/kringdb/kring/proto/kverr"
)

// maxMissedStreams is how many streams in a row may end without an expected version before the cached ring drops the version. A
// cluster has no more coordinators than that. If the version exists, the next answer names it again.
const maxMissedStreams = 5

// expectedVersion is a version of the partition map that a coordinator's answer named and that the stream has not sent yet.
// It exposes a coordinator that is cut off from the others. Cached rings can still reach such a coordinator, and would
// otherwise follow it forever.
type expectedVersion struct {
	version       uint64         // 0: none
	missedStreams int            // streams ended because of it
	timer         *flow.Watchdog // runs while version is expected and a stream is open
	cancelStream  context.CancelCauseFunc
	meter         *flow.Meter // measures the stream, because a large map takes long on a thin link
}

// Expect tells the cached ring that the partition map has reached version, according to a coordinator. If the current
// stream does not send it within CachedRingConfig.ExpectWithin, the cached ring ends the stream and tries another coordinator.
// Answers to calls through CachedRingConfig.Coordinators call Expect automatically. Expect does not block.
func (c *CachedRing) Expect(version uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	// The cached ring expects one version at a time. If newer ones replaced it, a stream whose map changes constantly would
	// look stuck.
	if c.expected.version != 0 || c.hasVersion(version) {
		return
	}
	c.expected.version = version
	if c.expected.cancelStream != nil {
		c.expected.timer = c.expected.meter.Watch(c.cfg.ExpectWithin, c.onExpectTimeout)
	}
}

// hasVersion reports whether the cached ring has reached version. Called with mu held.
func (c *CachedRing) hasVersion(version uint64) bool {
	return version == 0 || c.coordinatorMap != nil && c.coordinatorMap.Version >= version
}

// onExpectTimeout ends the stream, because it did not send the expected version in time.
func (c *CachedRing) onExpectTimeout() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.expected.version == 0 || c.expected.cancelStream == nil {
		return
	}
	held := uint64(0)
	if c.coordinatorMap != nil {
		held = c.coordinatorMap.Version
	}
	version := c.expected.version
	c.expected.missedStreams++
	if c.expected.missedStreams >= maxMissedStreams {
		c.expected.version, c.expected.missedStreams = 0, 0
	}
	c.expected.cancelStream(kverr.Newf(kverr.Unavailable, "its partition map is behind: version %d is known to be decided, and it stays at %d or below "+
		"for %s", version, held, c.cfg.ExpectWithin))
}

// attachStream starts the timer of a new stream if a version is expected. detachStream undoes that.
func (c *CachedRing) attachStream(cancel context.CancelCauseFunc, meter *flow.Meter) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.expected.cancelStream, c.expected.meter = cancel, meter
	if c.expected.version != 0 {
		c.expected.timer = c.expected.meter.Watch(c.cfg.ExpectWithin, c.onExpectTimeout)
	}
}

func (c *CachedRing) detachStream() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.expected.cancelStream = nil
	c.stopTimer()
}

// clearExpectedIfReached ends the expectation if coordinatorMap fulfils it. Called with mu held, after coordinatorMap
// has changed.
func (c *CachedRing) clearExpectedIfReached() {
	if c.expected.version != 0 && c.hasVersion(c.expected.version) {
		c.expected.version, c.expected.missedStreams = 0, 0
		c.stopTimer()
	}
}

func (c *CachedRing) stopTimer() {
	if c.expected.timer != nil {
		c.expected.timer.Stop()
		c.expected.timer = nil
	}
}
