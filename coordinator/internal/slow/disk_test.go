package slow

import (
	"testing"

	"github.com/stretchr/testify/require"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

func TestOnlyAWeakerDiskIsSidelined(t *testing.T) {
	use := func(operations, kibibytes, busy, queued uint32) *kringv1.Delays_Disk {
		return &kringv1.Delays_Disk{Operations: operations, Kibibytes: kibibytes, BusyPercent: busy, QueuedPercent: queued}
	}
	full, light, tenth := use(500, 4000, 100, 100), use(50, 400, 10, 0), use(50, 400, 100, 100)
	for name, c := range map[string]struct {
		earlier, own, peers *kringv1.Delays_Disk // earlier: of all nodes
		syncMillis          int
		sidelined           bool
	}{
		"reads fill one disk":             {light, full, light, 200, false},
		"a job fills its bytes":           {use(3000, 24_000, 100, 100), use(50, 12_000, 100, 100), light, 200, false},
		"it reaches the limit first":      {light, full, use(480, 3800, 10, 0), 10, false},
		"all credits end":                 {full, tenth, tenth, 10, false},
		"the peers' logs fill theirs":     {full, tenth, use(50, 400, 100, 0), 10, false},
		"the peers have less work":        {full, tenth, use(10, 80, 2, 0), 10, false},
		"the peers run an older release":  {nil, tenth, nil, 10, false},
		"a tenth, with timely syncs":      {full, tenth, light, 10, true},
		"a tenth, with more work":         {full, tenth, use(10, 80, 2, 0), 200, true},
		"slow syncs with the same work":   {light, tenth, light, 200, true},
		"slow syncs without an own queue": {light, use(500, 4000, 100, 0), light, 200, true},
	} {
		t.Run(name, func(t *testing.T) {
			cl := newCluster(t, 3)
			slowNode := string(cl.table().Members[0].Node)
			cl.change = func(_ string, d *kringv1.Delays, _ *kringv1.Load) { d.Disk = c.earlier }
			cl.pass(10)
			cl.change = func(by string, d *kringv1.Delays, _ *kringv1.Load) {
				delay(d, false, only(slowNode, c.syncMillis))
				d.Disk = c.peers
				if by == slowNode {
					d.Disk, d.Chores, d.SyncMicros = c.own, true, uint32(1000*c.syncMillis)
				}
			}
			cl.pass(12)
			if c.sidelined {
				require.Equal(t, []string{slowNode}, cl.sidelined())
				require.Equal(t, causeDisk, cl.begun[0].GetCause())
				return
			}
			cl.pass(maxReports)
			cl.change = func(_ string, d *kringv1.Delays, _ *kringv1.Load) { d.Disk = light }
			cl.pass(recentReports)
			require.Empty(t, cl.begun)
		})
	}
}
