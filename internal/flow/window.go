// Package flow has the two rules for bytes on a network link, whose bandwidth Kring never knows in advance:
//
//   - Bytes in flight follow what the link delivers (Window).
//   - A peer whose bytes arrive has not failed (Meter).
//
// docs/internals/links.md explains where they apply.
package flow

import "time"

// measurementTTL is how long a measured limit counts. Links are shared, so an older one says little.
const measurementTTL = time.Second

// Window limits the bytes in flight to what a link delivers within a span of time, plus MinBytes. The limit
// doubles with each round trip until a queue forms. Times count from any fixed moment. The caller serializes the calls.
type Window struct {
	MinBytes int
	Span     time.Duration // must exceed the round trip, or the link stays idle

	inFlight      int
	delivered     int64
	measuredLimit int           // the limit, without MinBytes
	expiresAt     time.Duration // when measuredLimit expires
}

// Mark is the state of a Window at the time when some bytes left.
type Mark struct {
	At        time.Duration
	delivered int64
}

// Limit returns how many bytes may be in flight.
func (w *Window) Limit(now time.Duration) int {
	if now >= w.expiresAt {
		return w.MinBytes
	}
	return w.MinBytes + w.measuredLimit
}

// InFlight returns the bytes that Send has counted, and Release has not.
func (w *Window) InFlight() int { return w.inFlight }

// Available returns how many more bytes may leave. It is negative if a large value has exceeded the limit.
func (w *Window) Available(now time.Duration) int { return w.Limit(now) - w.inFlight }

// Send counts bytes as in flight.
func (w *Window) Send(now time.Duration, bytes int) Mark {
	w.inFlight += bytes
	return Mark{now, w.delivered}
}

// Release ends the flight of bytes, whether or not they have arrived.
func (w *Window) Release(bytes int) { w.inFlight -= bytes }

// RecordDelivery measures the link by bytes that have arrived, and by all others that have arrived since those left. A quick
// arrival does not lower the limit, because the sender may just have had little to send.
func (w *Window) RecordDelivery(now time.Duration, left Mark, bytes int) {
	if bytes == 0 {
		return
	}
	w.delivered += int64(bytes)
	took := max(now-left.At, w.Span/2)
	measured := int(float64(w.delivered-left.delivered) * float64(w.Span) / float64(took))
	if took > w.Span || measured >= w.measuredLimit || now >= w.expiresAt-measurementTTL/2 {
		w.measuredLimit, w.expiresAt = measured, now+measurementTTL+w.Span
	}
}

// Raise lifts the limit toward an estimate. That may be far too high, so the limit still only doubles with each round
// trip: it gets at most twice the bytes that have arrived since left.
func (w *Window) Raise(now time.Duration, left Mark, estimate int) {
	limit := min(estimate, 2*int(w.delivered-left.delivered))
	if limit > w.Limit(now) {
		w.measuredLimit, w.expiresAt = limit-w.MinBytes, now+measurementTTL+w.Span
	}
}
