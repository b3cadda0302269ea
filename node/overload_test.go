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

// TestOverloadRefusesWhatWouldBeLate has a node whose 1,000 writes in flight take 400 ms each.
func TestOverloadRefusesWhatWouldBeLate(t *testing.T) {
	n := &Node{}
	n.openSessions.Store(4)
	for i := range 11 {
		n.overload.backlog.Observe(time.Duration(i)*10*time.Millisecond, 395*time.Millisecond, 1000)
	}
	check := func(op kringv1.Op, timeoutMillis uint32, onNode, onStream int64) *kverr.Error {
		n.inFlight.Store(onNode)
		return n.overload.admitWrite(&session{node: n}, &kringv1.Request{Op: op, TimeoutMillis: timeoutMillis}, replica.Time(100*time.Millisecond), onStream)
	}
	now := time.Now()
	assert.Empty(t, n.overload.concerns(now, new(traffic.Meter)))
	assert.Nil(t, check(kringv1.Op_OP_PUT, 1000, 1000, 500), "there is time")
	assert.Nil(t, check(kringv1.Op_OP_GET, 1000, 3000, 1500), "a read")
	assert.Nil(t, check(kringv1.Op_OP_PUT, 1000, 3000, 10), "a modest stream")
	assert.NotNil(t, check(kringv1.Op_OP_PUT, 500, 1000, 500), "a short timeout")
	refusal := check(kringv1.Op_OP_PUT, 5000, 3000, 1500)
	require.NotNil(t, refusal)
	assert.Equal(t, kverr.Busy, refusal.Code)
	assert.Equal(t, maxBacklogDelay/2, refusal.RetryAfter)
	var meter traffic.Meter
	meter.Count(&traffic.Request{Token: "shop"}, true, 0, 100, now)
	concerns := n.overload.concerns(now.Add(time.Second), &meter)
	assert.Len(t, concerns, 1)
	assert.Contains(t, concerns[0].String(), "its busiest client is token shop")
}
