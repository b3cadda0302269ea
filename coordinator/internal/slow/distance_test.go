package slow

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// inZones returns a cluster in which node i+1 is in zones[i].
func inZones(t *testing.T, zones ...string) *cluster {
	c := newCluster(t, len(zones))
	for i, zone := range zones {
		c.table().Member(ring.NodeID(fmt.Sprint("n", i+1))).Zone = zone
	}
	return c
}

// apart makes every round trip into or out of a zone whose name begins with "far" take millis longer, from the start of all nodes.
// Then it applies more.
func (c *cluster) apart(millis int, more ...change) change {
	return func(by string, d *kringv1.Delays, load *kringv1.Load) {
		delay(d, true, func(peer string) int {
			from, to := c.table().Member(ring.NodeID(by)).Zone, c.table().Member(ring.NodeID(peer)).Zone
			if from != to && max(from, to) >= "far" {
				return millis
			}
			return 0
		})
		for _, p := range d.GetPeers() {
			p.ShortestMicros = p.GetBeaconMicros()
		}
		for _, next := range more {
			next(by, d, load)
		}
	}
}

// slowLink delays the round trips of a node. The nodes in since have seen no faster ones.
func slowLink(id string, millis int, since ...string) change {
	return func(by string, d *kringv1.Delays, _ *kringv1.Load) {
		delay(d, true, func(peer string) int { return only(id, millis)(peer) + only(id, millis)(by) })
		for _, p := range d.GetPeers() {
			for _, restarted := range since {
				if by == restarted {
					p.ShortestMicros = p.GetBeaconMicros()
				}
			}
		}
	}
}

func TestFarIsNotSlow(t *testing.T) {
	for _, zones := range [][]string{{"a", "b", "far"}, {"a", "a", "far", "b"}, {"", "", "far"}, {"a", "a", "far", "far", "b", "b", "b"}} {
		t.Run(fmt.Sprint(zones), func(t *testing.T) {
			c := inZones(t, zones...)
			c.change = c.apart(70)
			c.pass(70)
			c.detector.Reset() // a new leader
			c.change = c.apart(200, slowLink("n3", 30))
			c.pass(70)
			c.change = c.apart(70, func(by string, d *kringv1.Delays, _ *kringv1.Load) {
				for _, p := range d.GetPeers() {
					p.ShortestMicros *= uint32(only("n3", 1)(by)) // the other nodes run an older release
				}
			})
			c.detector.Reset()
			c.pass(70)
			require.Empty(t, c.begun)
		})
	}
}

func TestDistanceHidesNoIllness(t *testing.T) {
	for name, test := range map[string]struct {
		zones   []string
		illness change
		cause   string
	}{
		"slow disk in the far zone":         {[]string{"a", "b", "far"}, slowDisk("n3", 100), causeDisk},
		"slow disk, and all zones are far":  {[]string{"far1", "far2", "far3"}, slowDisk("n3", 100), causeDisk},
		"the far link becomes slow":         {[]string{"a", "b", "far"}, slowLink("n3", 100), causeNetwork},
		"and one end of each link restarts": {[]string{"a", "b", "far"}, slowLink("n3", 100, "n1", "n2"), causeNetwork},
		"one far link was always slow":      {[]string{"a", "a", "far", "far"}, slowLink("n3", 100, "n1", "n2", "n3", "n4"), causeNetwork},
		"always slow, without zones":        {[]string{"", "", ""}, slowLink("n3", 100, "n1", "n2", "n3"), causeNetwork},
		"always slow, on another machine":   {[]string{"a", "a", ring.JoinZone("a", "m")}, slowLink("n3", 100, "n1", "n2", "n3"), causeNetwork},
	} {
		t.Run(name, func(t *testing.T) {
			c := inZones(t, test.zones...)
			c.change = c.apart(70)
			c.pass(10)
			c.change = c.apart(70, test.illness)
			require.LessOrEqual(t, c.until("n3"), 4)
			c.pass(70)
			require.Equal(t, []string{"n3"}, c.sidelined())
			require.Equal(t, test.cause, c.begun[0].GetCause(), c.begun[0].GetReason())
			c.change = c.apart(70)
			require.LessOrEqual(t, c.until(), 20, "it returns although it is still far")
			require.Len(t, c.begun, 1)
		})
	}
}
