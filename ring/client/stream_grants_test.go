package client

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/kringdb/kring/internal/admission"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

func TestNodeStateFollowsTheFrames(t *testing.T) {
	var s nodeState
	now := time.Now()
	s.observe(&kringv1.BatchResponse{}, now)
	assert.Zero(t, s.clockMillis(now), "a node of 0.14.0 sends no clock")
	assert.Equal(t, admission.Grant{Roomy: true}, *s.grant)

	s.observe(&kringv1.BatchResponse{ClockMillis: 5000, HorizonMillis: 300, Drain: true}, now)
	assert.Equal(t, admission.Grant{Horizon: 300 * time.Millisecond, Drain: true}, *s.grant)
	now = now.Add(2 * time.Second)
	s.observe(&kringv1.BatchResponse{ClockMillis: 5010}, now)
	assert.EqualValues(t, 6998, s.clockMillis(now), "a frame that was read late must not make the next writes look old")

	now = now.Add(time.Hour)
	s.observe(&kringv1.BatchResponse{ClockMillis: 3_606_000}, now)
	assert.EqualValues(t, 3_607_000, s.clockMillis(now.Add(time.Second)), "the node's clock has lost a second")
}
