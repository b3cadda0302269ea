package plan

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// n1 sends a copy to n4. The times are milliseconds in each second.
func TestWhatLimitsTheMoves(t *testing.T) {
	type spent struct{ rate, yield, work, receive, cpuPercent, movesPercent, syncMillis uint32 }
	for want, c := range map[string]struct {
		sender, joiner spent
		p99Millis      uint64 // 0: there are no clients
	}{
		"the rate limit of 64.0 MiB/s (kring rebalance limits)": {spent{rate: 800, work: 150}, spent{work: 100, receive: 1800}, 0},
		"client latency, whose p99 should stay below 10ms":      {spent{rate: 900}, spent{receive: 1000}, 50},
		"the link to n4":                  {spent{work: 20}, spent{work: 20, receive: 1900}, 0},
		"the disk of n4":                  {spent{work: 20}, spent{work: 950, cpuPercent: 10, syncMillis: 80}, 0},
		"the processor of n1":             {spent{work: 900, cpuPercent: 99, syncMillis: 80}, spent{receive: 950}, 0},
		"n1, which is busy with requests": {spent{work: 300, yield: 600, cpuPercent: 99}, spent{work: 50, receive: 1900}, 1},
		"the processor of n4":             {spent{work: 150}, spent{work: 200, receive: 400, cpuPercent: 90, movesPercent: 60}, 1}, // the nodes' work explains the wait for chunks
		"the number of moves at once":     {spent{work: 20}, spent{work: 20, receive: 50}, 0},
		"":                                {}, // as from nodes of older releases
	} {
		table, _, _ := movesTable(t)
		m, settings, now := NewMoves(), movesSettings(), movesBegun
		m.Forget(now)
		settings.Guard.P99Micros = 10_000
		for beats := range uint64(50) {
			now = now.Add(200 * time.Millisecond)
			for id, s := range map[string]spent{"n1": c.sender, "n4": c.joiner} {
				beat, micros := movesBeat(id, 0, 0), func(millis uint32) uint64 { return beats * 200 * uint64(millis) }
				beat.MoveTimes = &kringv1.MoveTimes{RateMicros: micros(s.rate), YieldMicros: micros(s.yield), WorkMicros: micros(s.work), ReceiveMicros: micros(s.receive)}
				beat.Delays = &kringv1.Delays{CpuPercent: s.cpuPercent, MovesCpuPercent: s.movesPercent, SyncMicros: 1000 * s.syncMillis}
				if id == "n4" {
					beat.Transfers = []*kringv1.TransferProgress{{Partition: 1}}
				} else if c.p99Millis > 0 {
					beat.Latency = &kringv1.LatencyCounts{UpperMicros: []uint64{1000 * c.p99Millis}, Counts: []uint64{100}, OverMillis: 200}
				}
				m.Heard(beat, now)
			}
			m.Look(table, viewOf(table, Healthy), settings, now)
		}
		var r kringv1.GetRebalanceResponse
		m.Report(&r, now)
		require.Equal(t, want, r.GetLimitedBy())

		m.Heard(movesBeat("n4", 0, 0), now)
		r.Reset()
		m.Report(&r, now)
		require.Empty(t, r.GetLimitedBy(), "the moves have ended")
	}
}
