package client

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/kringdb/kring/internal/admission"
	"github.com/kringdb/kring/proto/kverr"
)

// TestExcessIsRefusedBeforeItIsSent offers a node three times its capacity, with timeouts of 1 s.
func TestExcessIsRefusedBeforeItIsSent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const capacity, seconds = 500, 5
		n := &node{id: "n1", limits: nodeLimits{maxRequests: DefaultMaxInFlight, maxBytes: DefaultMaxInFlightBytes}, writeGate: admission.NewGate()}
		turns := make(chan struct{}, 1)
		put := func() kverr.Code {
			w := &waiter{deadline: time.Now().Add(time.Second)}
			assert.Nil(t, n.reserveCapacity(0))
			defer n.releaseCapacity(0)
			ticket, err := n.awaitAdmission(context.Background(), &call{isMutation: true}, w)
			if err != nil {
				return err.Code
			}
			defer releaseTicket(&ticket, w)
			turns <- struct{}{}
			<-time.After(time.Second / capacity)
			<-turns
			if time.Now().After(w.deadline) {
				return kverr.OutcomeUnknown
			}
			return 0
		}
		results := make(chan kverr.Code, 3*capacity*seconds)
		var all sync.WaitGroup
		for range cap(results) {
			<-time.After(time.Second / (3 * capacity))
			all.Go(func() { results <- put() })
		}
		all.Wait()
		close(results)
		counts := map[kverr.Code]int{}
		for code := range results {
			counts[code]++
		}
		assert.Greater(t, counts[0], capacity*seconds*9/10)
		assert.Greater(t, counts[0]+counts[kverr.Busy], cap(results)*99/100)
		<-time.After(2 * time.Second) // the gate's timer ends
	})
}
