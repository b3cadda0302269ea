package replica

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestOnlyABusyPeerMayPauseForLonger(t *testing.T) {
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		shortest, usual, last time.Duration
		pause                 time.Duration // in addition to SilentAfter
		removed               bool
	}{
		"a prompt peer":             {ms, 10 * ms, 10 * ms, 100 * ms, true},
		"a distant one":             {200 * ms, 205 * ms, 205 * ms, 100 * ms, true},
		"one that has paused once":  {ms, ms, 400 * ms, 100 * ms, true},
		"a busy one":                {ms, 200 * ms, 200 * ms, 100 * ms, false},
		"a busy one that has ended": {ms, 900 * ms, 900 * ms, 850 * ms, true},
	} {
		r := opened(t)
		primary := r.nodes[0]
		primary.core.cfg.MinInSync = 2
		delay := &primary.core.peers[r.nodes[2].replica].answerDelay
		*delay = answerDelay{}
		delay.record(Time(c.shortest))
		for range 50 {
			delay.record(Time(c.usual))
		}
		delay.record(Time(c.last))
		r.cut["n3→n1"] = true
		r.pass(primary.core.cfg.SilentAfter + c.pause)
		require.Equal(t, c.removed, len(primary.changes) > 0, name)
	}
}
