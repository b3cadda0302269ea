package coordinator

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/coordinator/internal/plan"
	"github.com/kringdb/kring/coordinator/state/statetest"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// wakes lets the leader's timer fire every 100 ms, and so many milliseconds late.
func wakes(h *heartbeatTracker, from, to, late int) {
	for at := from; at <= to; at += 100 + late {
		h.stallMeter.RecordWakeup(after(at), 100*time.Millisecond)
	}
}

func TestStarvedLeaderExtendsTimeouts(t *testing.T) {
	refused := func(r *kringv1.HeartbeatRequest) { r.SilentPeers, r.RefusingPeers = []string{"n1"}, []string{"n1"} }
	stalling := func(r *kringv1.HeartbeatRequest) {
		r.SilentPeers, r.Delays = []string{"n1"}, &kringv1.Delays{StallMicros: 100_000}
	}
	for name, test := range map[string]struct {
		late, silence int
		others        func(*kringv1.HeartbeatRequest)
		failed        bool
	}{
		"the leader is well":          {0, 1000, silentPeers("n1"), true},
		"the leader is starved":       {100, 2000, silentPeers("n1"), false},
		"the other nodes are starved": {0, 2000, stalling, false},
		"the process has ended":       {100, 1000, refused, true},
		"grace has a limit":           {100, 12000, nil, true},
	} {
		t.Run(name, func(t *testing.T) {
			h, end := listener(), 2000+test.silence
			beats(t, h, 0, 2000, nil, 1, 2, 3, 4)
			beats(t, h, 2200, end, test.others, 2, 3, 4)
			wakes(h, 0, end, test.late)
			v := h.healthView(statetest.Formed(t).State.Table, gossipAlive, after(end))
			require.Equal(t, test.failed, v["n1"].Health == plan.Failed, v["n1"].Why)
		})
	}
}

// TestFirstHealthViewAfterAPause: a request for the status, or a step of the leader, may run before any heartbeat that has arrived meanwhile.
func TestFirstHealthViewAfterAPause(t *testing.T) {
	h, table := listener(), statetest.Formed(t).State.Table
	beats(t, h, 0, 2000, nil, 1, 2, 3, 4)
	wakes(h, 0, 2000, 0)
	v := h.healthView(table, gossipDead, after(12000))
	for i := range table.Members {
		require.False(t, v.Doubtful(&table.Members[i]))
	}
}

func TestOnlyLastingStarvationEndsTheLeadership(t *testing.T) {
	for name, test := range map[string]struct {
		lateUntil int // the leader's timers are 60 ms late until then
		best      time.Duration
		want      bool
	}{
		"it lasts":              {20000, time.Millisecond, true},
		"it is soon over":       {5000, time.Millisecond, false},
		"all are starved":       {20000, 20 * time.Millisecond, false},
		"there is no other one": {20000, 0, false},
	} {
		h, s, due := listener(), starvationDetector{}, false
		for at := 0; at < 20000; at += 100 {
			if at < test.lateUntil {
				at += 60
			}
			h.stallMeter.RecordWakeup(after(at), 100*time.Millisecond)
			due = s.shouldStepDown(&h.stallMeter, test.best, after(at)) || due
		}
		require.Equal(t, test.want, due, name)
	}
}
