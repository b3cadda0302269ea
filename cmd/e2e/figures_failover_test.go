package e2e

import (
	"fmt"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/e2e/internal/netns"
	"github.com/kringdb/kring/internal/sheet"
	"github.com/kringdb/kring/internal/testkit/await"
)

// killTarget starts a new cluster, which has served requests for 2 s, and returns how to kill one of its members.
type killTarget func(t *testing.T) (request requester, kill func() error)

// figureFailovers kills a member of Kring and of etcd in turns, under the same load. It needs etcd in PATH.
func figureFailovers(t *testing.T) {
	require.NoError(t, netns.CheckSupported())
	targets := []struct {
		name  string
		start killTarget
	}{{"a node of Kring", kringNode}, {"etcd's leader", etcdMember("e3")}, {"a follower of etcd", etcdMember("e1")}}
	kills := setting(t, "KRING_FIGURES_TIMES", 7, strconv.Atoi)
	gaps, failures := make([][]time.Duration, len(targets)), make([]int, len(targets))
	for range kills {
		for i, target := range targets {
			require.True(t, t.Run(target.name, func(t *testing.T) {
				request, kill := target.start(t)
				require.NoError(t, kill())
				gap, failed := slowest(t, request)
				t.Log(gapText(gap, failed))
				gaps[i], failures[i] = append(gaps[i], gap), failures[i]+failed
			}))
		}
	}
	out := sheet.New("failovers", "killed", "slowest response, median", "worst", "failed requests")
	out.Note(t, fmt.Sprintf("%s. %d kills of each kind.", etcdVersion(t), kills))
	requests := kills * int(afterKill.Seconds()*degradationRate)
	for i, target := range targets {
		out.Row(t, target.name, fmt.Sprintf("%.1f s", sheet.Median(t, gaps[i]).Seconds()),
			fmt.Sprintf("%.1f s", slices.Max(gaps[i]).Seconds()), fmt.Sprintf("%d of %d", failures[i], requests))
	}
}

func kringNode(t *testing.T) (requester, func() error) {
	a := startDegradedCluster(t, 1, 3, noDegradation)
	return a.request, func() error { return a.Kill("n1") }
}

// etcdMember kills e3 while the given member is the leader.
func etcdMember(leader string) killTarget {
	return func(t *testing.T) (requester, func() error) {
		e := startEtcd(t, 0)
		await.Until(t, leader+" leads", func() bool { return e.makeLeader(t.Context(), leader) })
		offer(t, e.request, 2*time.Second, 0)
		return e.request, e.degraded.Kill
	}
}
