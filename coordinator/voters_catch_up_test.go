package coordinator

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/coordinator/gossip"
	"github.com/kringdb/kring/internal/testkit/await"
)

func TestMajorityIsNew(t *testing.T) {
	m := func(disks ...gossip.Disk) []gossip.Member {
		var out []gossip.Member
		for _, d := range disks {
			out = append(out, gossip.Member{Role: gossip.RoleCoordinator, Alive: true, Disk: d})
		}
		return out
	}
	const fresh, catching, used, opening = gossip.DiskFresh, gossip.DiskCatchingUp, gossip.DiskUsed, gossip.DiskUnknown
	for name, test := range map[string]struct {
		expected int
		members  []gossip.Member
		want     bool
	}{
		"all fresh":                      {3, m(fresh, fresh, fresh), true},
		"the bootstrapper and others":    {3, m(catching, fresh, fresh), true},
		"one has its vote, one missing":  {3, m(used, fresh), false},
		"one has its vote, others new":   {3, m(used, catching, fresh), true},
		"one wiped":                      {3, m(used, used, fresh), false},
		"one wiped, one opens its disk":  {3, m(used, opening, fresh), false},
		"one wiped, others not seen yet": {3, m(fresh), false},
		"two of five wiped":              {5, m(used, fresh, fresh), false},
		"told to be alone":               {1, m(fresh), false},
		"told to be of three, of five":   {3, m(used, used, used, fresh, fresh), false},
	} {
		require.Equal(t, test.want, majorityIsNew(test.expected, test.members), name)
	}
	away := m(fresh, fresh, fresh)
	away[0].Alive, away[1].Role = false, gossip.RoleNode
	require.False(t, majorityIsNew(3, away), "the dead and other roles do not count")
}

// TestWipedCoordinatorDoesNotVote: a coordinator with a wiped disk must not vote for one that missed decisions, because
// those decisions would be lost.
func TestWipedCoordinatorDoesNotVote(t *testing.T) {
	virtually(t, func(t *testing.T) {
		c := newCluster(t, 3, 2)
		c.form(2)
		c.allVote()
		leader, others := c.leader(), c.followers()
		stale, wiped := others[0], others[1]
		stale.halt()
		resp, err := newNode(3).register(t, leader)
		require.NoError(t, err)
		await.Until(t, "the other follower knows", func() bool {
			return wiped.coordinator.mapFeed.table().Version >= resp.GetTableVersion()
		})
		wiped.halt()
		leader.halt()
		require.NoError(t, os.RemoveAll(wiped.dir))

		wiped.start()
		stale.start()
		await.Until(t, "the vote is refused", func() bool {
			return wiped.coordinator.started.Load() && wiped.coordinator.consensus.RefusedVotes() >= 3
		})
		require.Empty(t, stale.coordinator.consensus.Leader())
		require.Zero(t, wiped.coordinator.consensus.LastIndex())

		leader.start()
		c.allReady()
		require.NotNil(t, c.leader().coordinator.mapFeed.table().Member("n3"), "nothing decided is lost")
		await.Until(t, "it has caught up and votes again", func() bool { return wiped.coordinator.consensus.HasVote() })
		require.NoFileExists(t, filepath.Join(wiped.dir, "NEW"))
		require.NotNil(t, wiped.coordinator.mapFeed.table().Member("n3"))
	})
}
