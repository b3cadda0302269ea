//go:build sim

package sim

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/kringdb/kring/cmd/internal/identity"
	"github.com/kringdb/kring/cmd/internal/rest"
)

const aimedPrefix = "aimed/"

// aimedFaults strike at the moment of an acknowledgement, which random faults under a light load rarely hit. The cluster must be whole.
func aimedFaults(kept *ledger) acts {
	return acts{"fault", map[string]act{"power-cut-after-write": kept.cutPowerAfterWrite, "read-behind-cut": readBehindCut}}
}

// cutPowerAfterWrite cuts the power of all nodes when a write returns, and loses the only fast disk. The slow ones must have the write.
func (l *ledger) cutPowerAfterWrite(c *cluster, begun func()) {
	if !c.mayLoseData() {
		return
	}
	nodes := c.of(identity.Node)
	defer c.hold(nodes...)()
	begun()
	key := fmt.Sprint(ledgerPrefix, len(l.values))
	fast := c.server(c.write(key, "old").Node)
	if c.chance(30) { // the primary is slow too
		fast = pick(c.world, nodes...)
	}
	c.say("  of %s, with the disk of %s", key, fast)
	others := slices.DeleteFunc(slices.Clone(nodes), func(s *server) bool { return s == fast })
	var heals []func()
	for _, s := range others {
		heals = append(heals, raise(&s.disk.slowBy, int64(200*time.Millisecond)))
	}
	defer c.beside(func() { c.write(aimedPrefix+"{"+key+"}", "") })() // the same partition; the next write arrives during the sync of this one
	c.sleep(50 * time.Millisecond)
	l.values[key] = "new"
	c.write(key, l.values[key])
	for _, heal := range heals {
		heal()
	}
	c.fragile, fast.emptied = true, true
	fast.kill()
	c.restartTogether(others)
	c.refill(fast)
}

// readBehindCut cuts a node and a gateway of its zone from all others. Once a write has returned, that gateway may not read the old value.
func readBehindCut(c *cluster, begun func()) {
	if c.replicas <= int(c.shape.MinInSync) { // writes would wait for the node
		return
	}
	s, release := c.take(identity.Node)
	defer release()
	begun()
	c.say("  of %s", s)
	gateway := c.add(identity.Gateway)
	gateway.zone, gateway.leaves = s.zone, true // no other client uses it
	gateway.start()
	defer c.retire(gateway)
	defer gateway.stop()
	behind := need(rest.New([]string{"http://" + gateway.address(httpPort)}))
	read := func(key string) (rest.KeyResult, error) {
		return ask(c.world, func(ctx context.Context) (rest.KeyResult, error) {
			ctx, cancel := context.WithTimeout(ctx, time.Second)
			defer cancel()
			a, err := behind.Get(ctx, []byte(key))
			if err != nil {
				return a, err
			}
			return a, a.Body.Close()
		})
	}
	const old = "old"
	c.forKeys(func(key string) {
		c.write(key, old)
		for range 3 { // a follower asks for its lease at the first read
			c.await("the new gateway reads", func() error { _, err := read(key); return err })
			c.sleep(200 * time.Millisecond)
		}
	})
	defer c.split(func(other *server) bool { return other == s || other == gateway })()
	c.forKeys(func(key string) {
		c.write(key, "longer than "+old)
		a, err := read(key)
		c.check(safety, err != nil || a.Size > int64(len(old)), "%s has answered with the old value of %s after a write", a.Node, key)
	})
}

// forKeys calls do for some keys side by side, and waits for all calls.
func (c *cluster) forKeys(do func(key string)) {
	var running []func()
	for i := range 16 {
		running = append(running, c.beside(func() { do(fmt.Sprint(aimedPrefix, i)) }))
	}
	for _, wait := range running {
		wait()
	}
}

// write returns at the moment of the acknowledgement.
func (c *cluster) write(key, value string) (a rest.KeyResult) {
	c.await(key+" is written", func() (err error) {
		a, err = ask(c.world, func(ctx context.Context) (rest.KeyResult, error) {
			return c.rest.Put(ctx, []byte(key), []byte(value), rest.PutOptions{})
		})
		return err
	})
	return a
}

func TestAimedFaults(t *testing.T) {
	playIn(t, shape{Coordinators: 1, Nodes: 3, Gateways: 1, Zones: 3, Partitions: 8, Replicas: 3, MinInSync: 2}, func(c *cluster, kept *ledger) {
		for _, name := range []string{"read-behind-cut", "power-cut-after-write", "power-cut-after-write"} {
			c.heal()
			c.check(progress, aimedFaults(kept).try(c, name), "%s was not possible", name)
		}
	})
}
