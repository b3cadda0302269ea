//go:build sim

package sim

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"path/filepath"
	"runtime"
	"strings"

	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"

	"github.com/kringdb/kring/cmd/internal/identity"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/system"
)

// This file checks what the nodes keep after faults, and what they give up.

// checkStores checks that a node has a new store only after a fault has damaged or replaced the old one.
func (c *cluster) checkStores() {
	var members *api.Members
	c.await("the members are read", func() (err error) {
		members, err = ask(c.world, c.rest.Members)
		return err
	})
	for i := range members.Nodes {
		n := &members.Nodes[i]
		if s := c.server(n.Node); s != nil {
			c.check(safety, s.store == "" || s.store == n.Store || s.flipped, "%s has discarded its intact store %s", s, s.store)
			s.store = n.Store
		}
	}
}

// awaitPlacement waits until each partition spans as many zones as it can, and each node with a share has copies.
func (c *cluster) awaitPlacement() {
	c.await("the copies follow zones and weights", ofDocument(c, api.RingPath, func(table *api.Ring) (any, bool) {
		zoneOf, zones, weights := map[string]string{}, map[string]bool{}, uint32(0)
		for _, m := range table.Members {
			zoneOf[m.Node] = cmp.Or(m.Zone, m.Node)
			zones[zoneOf[m.Node]], weights = true, weights+m.Weight
		}
		holds := map[string]bool{}
		for i := range table.Partitions {
			spans := map[string]bool{}
			for _, r := range table.Partitions[i].InSync {
				spans[zoneOf[r.Node]], holds[r.Node] = true, true
			}
			if len(spans) < min(len(zones), c.replicas) {
				return fmt.Sprintf("partition %d is in %v, of %v", i, spans, zoneOf), true
			}
		}
		for _, m := range table.Members {
			if !holds[m.Node] && c.shape.Partitions*m.Weight >= weights {
				return m.Node + " has no copy", true
			}
		}
		return nil, false
	}).err)
}

// awaitCleanUp waits until the nodes have released all that transactions and moves have left. No client may write.
func (c *cluster) awaitCleanUp() {
	gauges := []string{
		"kring_node_locked_keys", "kring_node_transaction_decisions", "kring_node_in_flight_requests",
		"kring_node_in_flight_bytes", "kring_node_snapshots_sending", "kring_node_snapshots_receiving",
	}
	if c.chance(20) { // it takes half a minute
		gauges = append(gauges, "kring_node_partitions_stray")
	}
	for _, s := range c.of(identity.Node) {
		c.await(s.id+" cleans up", func() error {
			_, err := ask(c.world, func(ctx context.Context) (any, error) { return nil, allZero(ctx, s.address(metricsPort), gauges) })
			return err
		})
	}
	if c.snapshotTakes > 0 { // under a low rate limit, a backup with tiny pages keeps its requests open for many minutes
		c.limit(64<<20, 8)
	}
	c.awaitFreeBudgets()
}

// budget is a limit of memory, shares or slots.
type budget struct {
	held    func() int
	creator []uintptr
}

func (k *knobs) Track(held func() int) {
	stack := make([]uintptr, 8)
	k.mu.Lock()
	defer k.mu.Unlock()
	k.budgets[k.caller()] = append(k.budgets[k.caller()], budget{held, stack[:runtime.Callers(3, stack)]})
}

func (b budget) String() (text string) {
	frames := runtime.CallersFrames(b.creator)
	for f, more := frames.Next(); more; f, more = frames.Next() {
		text += fmt.Sprintf(" %s:%d", filepath.Base(f.Function), f.Line)
	}
	return "the budget from" + text
}

// awaitFreeBudgets waits until each budget of the members and the Go clients has been free once. Observers and backups
// keep using some.
func (c *cluster) awaitFreeBudgets() {
	owners := map[string]*process{"a Go client": c.desk}
	for _, s := range c.servers {
		if s.run != nil {
			owners[s.String()] = s.run.process
		}
	}
	for name, p := range owners {
		c.knobs.mu.Lock()
		budgets := c.knobs.budgets[p]
		c.knobs.mu.Unlock()
		for _, b := range budgets {
			if strings.Contains(b.String(), "core.NewSlots") { // idle connections stay open
				continue
			}
			c.await(name+" frees its budgets", func() error {
				if held := b.held(); held != 0 {
					return fmt.Errorf("%v holds %d", b, held)
				}
				return nil
			})
			c.answered("a free budget", nil)
		}
	}
}

func allZero(ctx context.Context, address string, gauges []string) error {
	answer, err := fetch(ctx, address, "/metrics")
	if err != nil {
		return err
	}
	defer answer.Body.Close()
	parser := expfmt.NewTextParser(model.UTF8Validation)
	families, err := parser.TextToMetricFamilies(answer.Body)
	if err != nil {
		return err
	}
	for _, name := range gauges {
		if found := families[name].GetMetric(); len(found) != 1 || found[0].GetGauge().GetValue() != 0 {
			return fmt.Errorf("%s is %v", name, found)
		}
	}
	return nil
}

// fetch sends a GET on a connection of its own.
func fetch(ctx context.Context, address, path string) (*http.Response, error) {
	transport := &http.Transport{DialContext: system.Dialer(&plainDialer), DisableKeepAlives: true, DisableCompression: true}
	return transport.RoundTrip(need(http.NewRequestWithContext(ctx, http.MethodGet, "http://"+address+path, nil)))
}
