package admission

import (
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/kringdb/kring/internal/flow"
)

// TestLinkIsFullAndInTime lets 64 callers with a timeout of 5 s transfer values of 1 MiB.
func TestLinkIsFullAndInTime(t *testing.T) {
	const ms, lasts = time.Millisecond, 30 * time.Second
	for _, c := range []struct{ each, distance time.Duration }{{400 * ms, ms}, {80 * ms, ms}, {8 * ms, 300 * ms}} {
		synctest.Test(t, func(t *testing.T) {
			link, wire, end := NewLink(), make(chan struct{}, 1), time.Now().Add(lasts)
			var meter flow.Meter
			var callers sync.WaitGroup
			var carried atomic.Int64
			for range 64 {
				callers.Go(func() {
					for time.Now().Before(end) {
						r := Request{Cost: 1 << 20, Deadline: time.Now().Add(5 * time.Second)}
						refusal := link.Transfer(t.Context(), r, &meter, func() int {
							wire <- struct{}{}
							<-time.After(c.each)
							meter.Received.Add(1 << 20)
							<-wire
							<-time.After(c.distance)
							assert.Positive(t, time.Until(r.Deadline), "%+v: the link has carried a value in vain", c)
							carried.Add(1)
							return r.Cost
						})
						if refusal != nil {
							<-time.After(time.Second)
						}
					}
				})
			}
			callers.Wait()
			assert.Greater(t, time.Duration(carried.Load())*c.each, lasts*8/10, "%+v", c)
			<-time.After(time.Minute) // the queue's timer ends
		})
	}
}

func TestStalledTransferKeepsNoOtherOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		link, began := NewLink(), time.Now()
		r := Request{Cost: 16 << 20, Deadline: began.Add(time.Minute)}
		assert.NoError(t, link.Transfer(t.Context(), r, new(flow.Meter), func() int {
			assert.NoError(t, link.Transfer(t.Context(), r, new(flow.Meter), func() int { return r.Cost }))
			return 0
		}))
		assert.Equal(t, minLinkStallTimeout, time.Since(began))
		assert.Zero(t, link.window.InFlight())
	})
}

// TestFullLinkCompletesWholeRequests begins more requests of two steps than the link can carry within their timeout.
func TestFullLinkCompletesWholeRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		link, wire := NewLink(), make(chan struct{}, 1)
		var meter flow.Meter
		var callers sync.WaitGroup
		var carried, complete atomic.Int64
		for range 100 {
			began := <-time.After(time.Millisecond)
			r := Request{Cost: 1 << 20, StartedAt: began, Deadline: began.Add(5 * time.Second)}
			step := func() bool {
				return link.Transfer(t.Context(), r, &meter, func() int {
					wire <- struct{}{}
					<-time.After(100 * time.Millisecond)
					meter.Received.Add(1 << 20)
					<-wire
					carried.Add(1)
					return r.Cost
				}) == nil
			}
			callers.Go(func() {
				if first := step(); first && step() {
					complete.Add(1)
				}
			})
		}
		callers.Wait()
		assert.Greater(t, 3*complete.Load(), carried.Load())
		<-time.After(time.Minute) // the queue's timer ends
	})
}

// TestFailoverDoesNotSlowTheLink: after a transfer has waited for a node, a short queue must still be served.
func TestFailoverDoesNotSlowTheLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		link := NewLink()
		var meter flow.Meter
		transfer := func(takes, timeout time.Duration) error {
			r := Request{Cost: 2 << 20, Deadline: time.Now().Add(timeout)}
			return link.Transfer(t.Context(), r, &meter, func() int {
				<-time.After(takes)
				meter.Received.Add(1 << 20)
				return 1 << 16
			})
		}
		assert.NoError(t, transfer(4*time.Second, 5*time.Second))
		var callers sync.WaitGroup
		for range 4 {
			callers.Go(func() { assert.NoError(t, transfer(200*time.Millisecond, 2*time.Second)) })
		}
		callers.Wait()
		<-time.After(time.Minute) // the queue's timer ends
	})
}
