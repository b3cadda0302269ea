package coordinator

import (
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/clusterlevel"
	"github.com/kringdb/kring/internal/testkit/await"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/concern"
)

// found forms a cluster with one node for each level, which is the newest that the node supports.
func (c *cluster) found(levels ...uint32) {
	c.t.Helper()
	c.allReady()
	for i, level := range levels {
		n := newNode(i + 1)
		n.newestLevel = level
		_, err := n.register(c.t, c.processes[0])
		require.NoError(c.t, err)
		n.beat(c.t, c)
	}
	c.formed()
}

func (p *process) also(change func(*Config)) {
	before := p.change
	p.change = func(cfg *Config) {
		before(cfg)
		change(cfg)
	}
}

func (c *cluster) concerns() []*kringv1.Concern {
	resp, err := c.leader().client().GetCluster(timeout(c.t), &kringv1.GetClusterRequest{})
	require.NoError(c.t, err)
	return resp.GetConcerns()
}

func TestNewClusterHasTheLevelOfItsFounders(t *testing.T) {
	for name, test := range map[string]struct{ flag, second, want uint32 }{
		"the newest":    {ring.NewestLevel, ring.NewestLevel, ring.NewestLevel},
		"an older node": {ring.NewestLevel, clusterlevel.Floor, clusterlevel.Floor},
		"the flag":      {2, ring.NewestLevel, clusterlevel.Floor},
	} {
		t.Run(name, func(t *testing.T) {
			virtually(t, func(t *testing.T) {
				c := prepareCluster(t, 1, 2)
				c.processes[0].also(func(cfg *Config) { cfg.BootstrapLevel = test.flag })
				c.processes[0].start()
				c.found(ring.NewestLevel, test.second)
				require.Equal(t, test.want, c.leader().coordinator.mapFeed.table().Settings.Level)
				raisable := slices.ContainsFunc(c.concerns(), func(one *kringv1.Concern) bool { return one.GetKind() == string(concern.Level) })
				require.Equal(t, test.flag < test.second, raisable)
			})
		})
	}
}

// TestConcernsShowEverywhere lets a coordinator report one concern of each kind. Each must show in the status, an event
// and a metric, and end in all three.
func TestConcernsShowEverywhere(t *testing.T) {
	virtually(t, func(t *testing.T) {
		c := prepareCluster(t, 1, 1)
		var reported atomic.Pointer[[]*kringv1.Concern]
		var all []*kringv1.Concern
		for _, kind := range concern.Kinds() {
			all = append(all, concern.New(kind, "mend it", "has trouble"))
		}
		all = all[:min(len(all), 16)] // the limit of one member
		reported.Store(&all)
		registry := prometheus.NewRegistry()
		c.processes[0].also(func(cfg *Config) {
			cfg.Registry, cfg.Concerns = registry, func() []*kringv1.Concern { return slices.Clone(*reported.Load()) }
		})
		c.processes[0].start()
		c.found(ring.NewestLevel)
		events := func(kind kringv1.Event_Type) (n int) {
			for _, e := range c.leader().coordinator.fsm.cloneState().Events {
				if e.GetType() == kind && e.GetMember() == "coordinator c1" {
					n++
				}
			}
			return n
		}
		raised := func() (kinds int) {
			families, err := registry.Gather()
			require.NoError(t, err)
			for _, f := range families {
				for _, m := range f.GetMetric() {
					if f.GetName() == "kring_coordinator_concerns" && m.GetGauge().GetValue() > 0 {
						kinds++
					}
				}
			}
			return kinds
		}
		await.Until(t, "status, events and metrics", func() bool {
			return len(c.concerns()) == len(all) && events(kringv1.Event_TYPE_CONCERN) >= len(all) && raised() == len(all)
		})
		reported.Store(new([]*kringv1.Concern))
		await.Until(t, "their end", func() bool {
			return len(c.concerns()) == 0 && events(kringv1.Event_TYPE_RESOLVED) >= len(all) && raised() == 0
		})
	})
}

// TestCoordinatorWithoutRaftIsAConcern restarts a follower that announces a raft address at which nothing listens.
func TestCoordinatorWithoutRaftIsAConcern(t *testing.T) {
	virtually(t, func(t *testing.T) {
		c := newCluster(t, 3, 1)
		c.found(ring.NewestLevel)
		await.Until(t, "no concern", func() bool { return len(c.concerns()) == 0 })
		cut := c.followers()[0]
		cut.stop()
		cut.also(func(cfg *Config) {
			cfg.RaftAdvertise = cut.raft
			require.NoError(t, cfg.RaftListener.Close())
			cfg.RaftListener = listen(t, reserve(t))
		})
		cut.start()
		says := func(text string) bool {
			return slices.ContainsFunc(c.concerns(), func(one *kringv1.Concern) bool { return one.GetDegrades() && strings.Contains(one.GetReason(), text) })
		}
		await.Until(t, "both sides say so", func() bool {
			return says("coordinator "+cut.id+" has no contact with the leader") && says("cannot reach the raft port of "+cut.id)
		})
	})
}
