package slow

import (
	"testing"

	"github.com/stretchr/testify/require"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

func TestOnlyAThinnerLinkIsSidelined(t *testing.T) {
	c := newCluster(t, 5)
	carry := func(own, peers uint32, millis int) {
		c.change = func(by string, d *kringv1.Delays, _ *kringv1.Load) {
			delay(d, true, only("n1", millis))
			d.NetworkKilobytes = map[bool]uint32{true: own, false: peers}[by == "n1"]
		}
	}
	carry(12_000, 3000, 60) // it has the hot keys
	c.pass(100)
	require.Empty(t, c.begun)
	carry(1200, 1200, 500)
	require.LessOrEqual(t, c.until("n1"), 5)
	require.Equal(t, causeNetwork, c.begun[0].GetCause())
}

// n2 is the only busy primary. It sends large entries to n1 and n3, and small ones to all followers but n1.
func TestLargeEntriesAreNoEvidence(t *testing.T) {
	const largeMillis = 900
	for name, test := range map[string]struct {
		otherFollower int    // milliseconds until n3 acks a large entry
		syncMicros    uint32 // of n1
		beaconMicros  uint32 // of n1
		cause         string
	}{
		"equal links":                {otherFollower: 600},
		"only n1 is late":            {otherFollower: 20, cause: causeNetwork},
		"the beacons of n1 are late": {otherFollower: 600, beaconMicros: 100_000, cause: causeNetwork},
		"n1 syncs late":              {otherFollower: 600, syncMicros: 1000 * largeMillis, cause: causeDisk},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, 5)
			c.change = func(by string, d *kringv1.Delays, _ *kringv1.Load) {
				if by == "n1" {
					d.SyncMicros += test.syncMicros
				}
				large := by == "n2" && c.second%2 == 0
				for _, p := range d.GetPeers() {
					if by != "n2" || p.GetNodeId() == "n1" {
						p.AckMicros = 0
					}
					if p.GetNodeId() == "n1" {
						p.BeaconMicros += test.beaconMicros
					}
				}
				if large {
					delay(d, false, only("n1", largeMillis))
					delay(d, false, only("n3", test.otherFollower))
				}
			}
			c.pass(100)
			if test.cause == "" {
				require.Empty(t, c.begun)
				return
			}
			require.Equal(t, []string{"n1"}, c.sidelined())
			require.Equal(t, test.cause, c.begun[0].GetCause())
		})
	}
}

func TestThinLinksDoNotHideEachOther(t *testing.T) {
	c := newCluster(t, 7)
	c.change = func(_ string, d *kringv1.Delays, _ *kringv1.Load) {
		delay(d, false, only("n1", 200))
		delay(d, false, only("n2", 200))
	}
	c.pass(600)
	require.Equal(t, []string{"n1", "n2"}, c.sidelined())
	require.Len(t, c.begun, 2)
}

// n2 is the only busy primary, and all its followers are late now and then.
func TestSharedDelayEndsNoSideline(t *testing.T) {
	c := newCluster(t, 5)
	c.change = func(by string, d *kringv1.Delays, _ *kringv1.Load) {
		delay(d, false, only("n1", 60))
		if c.second%14 == 0 {
			delay(d, false, all(20))
		}
		for _, p := range d.GetPeers() {
			if by != "n2" {
				p.AckMicros = 0
			}
		}
	}
	c.pass(600)
	require.Equal(t, []string{"n1"}, c.sidelined())
	require.Len(t, c.begun, 1)
}
