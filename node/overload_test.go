package node

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/traffic"
	"github.com/kringdb/kring/node/internal/replica"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
)

// TestOverloadRefusesWhatWouldBeLate has a node whose 1,000 writes in flight take 800 ms each.
func TestOverloadRefusesWhatWouldBeLate(t *testing.T) {
	var l loadShedder
	l.intake.Observe(2*time.Second, 800*time.Millisecond, 1000)
	check := func(attempt, timeoutMillis uint32, ahead int64) *kverr.Error {
		return l.admitWrite(&kringv1.Request{Attempt: attempt, TimeoutMillis: timeoutMillis}, 0, ahead)
	}
	now := time.Now()
	assert.Empty(t, l.concerns(now, new(traffic.Meter)))
	assert.Nil(t, check(1, 5000, 1000), "there is time")
	assert.Nil(t, check(0, 1000, 1000), "a read")
	assert.Nil(t, check(1, 1000, 500), "the queue has become shorter")
	assert.Nil(t, check(1, 100, 100), "few requests are no queue")
	refusal := check(1, 1000, 1000)
	require.NotNil(t, refusal)
	assert.Equal(t, kverr.Busy, refusal.Code)
	var meter traffic.Meter
	meter.Count(&traffic.Request{Token: "shop"}, true, 0, 100, now)
	concerns := l.concerns(now.Add(time.Second), &meter)
	assert.Len(t, concerns, 1)
	assert.Contains(t, concerns[0].String(), "its busiest client is token shop")
}

func TestTimeoutCountsFromTheSending(t *testing.T) {
	var l loadShedder
	var ages frameAges
	arrive := func(sentAt uint64) (timeoutMillis uint32, _ *kverr.Error) {
		ages.observe(&kringv1.BatchRequest{SentAtMillis: sentAt}, replica.Time(10*time.Second-time.Millisecond))
		req := &kringv1.Request{Attempt: 1, TimeoutMillis: 1000}
		refusal := l.admitWrite(req, ages.latest, 0)
		return req.TimeoutMillis, refusal
	}
	for sentAt, want := range map[uint64]uint32{0: 1000, 9700: 700, 9960: 960} {
		left, refusal := arrive(sentAt)
		assert.Nil(t, refusal)
		assert.Equal(t, want, left)
	}
	_, refusal := arrive(9000)
	require.NotNil(t, refusal, "its caller has given up")
	assert.Equal(t, kverr.OutcomeNone, kverr.OutcomeOf(refusal.Code))
	assert.Zero(t, l.refusedCount.Load(), "a node that has paused is not overloaded")
	assert.EqualValues(t, 40*time.Millisecond, ages.least.Load())

	left, _ := arrive(20_000)
	assert.EqualValues(t, 1000, left, "a time in the future prolongs nothing")
}
