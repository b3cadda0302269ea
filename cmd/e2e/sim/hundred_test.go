//go:build sim

package sim

import (
	"flag"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/identity"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/testkit/seeded"
)

var largeNodes = flag.Int("nodes", 0, "the nodes of TestLargeCluster; 0: it does not run")

// TestLargeCluster prints what a join and the failure of a zone cost with default settings.
func TestLargeCluster(t *testing.T) {
	if *largeNodes == 0 {
		t.Skip("it takes minutes: make sim-large")
	}
	seed, _ := seeded.Range(1, 1)
	o, err := simulate(t, seed, (*world).growAndLoseZone, fmt.Sprint("-nodes=", *largeNodes))
	require.NoError(t, err)
	fmt.Println("| step | simulated time | entries of Raft | new epochs | messages | of them in gossip |\n|---|---|---|---|---|---|")
	fmt.Printf("%s\n%.0f s of CPU time\n", strings.Join(o.Figures, "\n"), o.cpu.Seconds())
	require.Empty(t, o.Violations, o.dir)
}

func (w *world) growAndLoseZone() {
	var c *cluster
	var version, epochs uint64
	step := func(name string, do func()) {
		began, before := time.Now(), w.network.Traffic()
		do()
		took, after := time.Since(began), w.network.Traffic()
		table, sum := need(get[api.Ring](c, api.RingPath)), uint64(0)
		for i := range table.Partitions {
			sum += parseEpoch(table.Partitions[i].Epoch).number
		}
		gossip := after.Datagrams - before.Datagrams
		row := fmt.Sprintf("| %s | %.1f s | %d | %d | %d | %d |", name, took.Seconds(), table.TableVersion-version, sum-epochs,
			after.Writes-before.Writes+gossip, gossip)
		w.say("%s", row)
		w.outcome.Figures, version, epochs = append(w.outcome.Figures, row), table.TableVersion, sum
	}
	step(fmt.Sprint(*largeNodes, " nodes form a cluster"), func() {
		c = w.newCluster("", shape{Coordinators: 3, Nodes: *largeNodes, Gateways: 2, Zones: 3, Partitions: 1024, Replicas: 3, MinInSync: 2})
	})
	kept := c.newLedger()
	c.observe()
	step("the time after that", func() { w.sleep(2 * time.Second) })
	step(fmt.Sprint(*largeNodes/10, " nodes join"), func() {
		for range *largeNodes / 10 {
			c.admit(c.add(identity.Node))
		}
		for _, joined := range c.later {
			joined()
		}
		c.await("the joins end", c.notWhole)
	})
	zone := slices.DeleteFunc(c.of(withDisk...), func(s *server) bool { return s.zone != zoneName(2) })
	var powerOn []func()
	step("a zone fails, until all partitions take writes", func() {
		for _, s := range zone {
			powerOn = append(powerOn, s.cutPower())
		}
		c.await("all partitions serve", func() error {
			table, err := get[api.Ring](c, api.RingPath)
			if err == nil && slices.ContainsFunc(table.Partitions, func(p api.Partition) bool {
				return slices.ContainsFunc(p.InSync, func(r api.Replica) bool { return c.server(r.Node).run == nil })
			}) {
				return errorOf("a dead node is in sync")
			}
			return err
		})
		kept.audit(c) // a listing needs every partition
		kept.add(c, 100)
	})
	step("the zone stays down", func() { w.sleep(2 * noticeWithin) })
	step("the zone returns, until all copies are in sync", func() {
		for i, s := range zone {
			powerOn[i]()
			s.start()
		}
		c.await("the cluster heals", c.notWhole)
	})
	kept.audit(c)
}
