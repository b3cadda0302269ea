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
