//go:build sim

package sim

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kringdb/kring/cmd/internal/identity"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/client"
)

// stateFaults aim at the state that a move or a flush must carry along. The cluster must be whole.
func stateFaults(kept *ledger) acts {
	return acts{"fault", map[string]act{
		"retry-across-move": retryAcrossMove, "lock-across-move": lockAcrossMove,
		"power-cut-after-trim": kept.cutPowerAfterTrim, "failover-in-transaction": failOverInTransactions,
	}}
}

// aim waits for a moment that the cluster does not promise. So a miss is no violation, and only the hits are counted.
func (c *cluster) aim(moment string, every time.Duration, reached func() bool) {
	for until := time.Now().Add(20 * time.Second); time.Now().Before(until); c.sleep(every) {
		if reached() {
			c.say("  hits %s", moment)
			c.answered(moment, nil)
			return
		}
	}
	c.say("  misses %s", moment)
}

func (c *cluster) partitions() (all []api.Partition) {
	c.await("the partition map", func() error {
		table, err := get[api.Ring](c, api.RingPath)
		all = table.Partitions
		return err
	})
	return all
}

// prefixIn returns a new prefix whose keys are all in one partition.
func (c *cluster) prefixIn(partition uint32) string {
	for {
		prefix := fmt.Sprintf("%s{%d}", aimedPrefix, c.random.Uint32())
		if uint32(ring.PartitionOf([]byte(prefix), c.shape.Partitions)) == partition {
			return prefix
		}
	}
}

// aimAtNewPrimary waits until one of the partitions has a primary that had no copy of it.
func (c *cluster) aimAtNewPrimary(moment string, before ...api.Partition) {
	c.aim(moment, 500*time.Millisecond, func() bool {
		now := c.partitions()
		return slices.ContainsFunc(before, func(p api.Partition) bool {
			primary := now[p.ID].Primary.Node
			return primary != "" && !p.Holds(primary)
		})
	})
}

// retryAcrossMove withholds the answers to increments until a new copy leads. That copy must recognize the retries,
// and repeated idempotency keys.
func retryAcrossMove(c *cluster, begun func()) {
	begun()
	c.limit(64<<20, 8)
	old := c.server(c.write(aimedPrefix+"0", "").Node)
	led := slices.DeleteFunc(c.partitions(), func(p api.Partition) bool { return p.Primary.Node != old.id })
	p, config := c.newProcess("deaf", &machine{ip: c.newAddress()}), c.clientConfig()
	config.Timeout = 30 * time.Second
	var deaf *client.Client
	c.as(p, func() { deaf = need(client.Open(context.Background(), config)) })
	defer c.as(p, func() { must(deaf.Close()) })
	increment := func(key string) {
		var sum int64
		var err error
		c.as(p, func() { sum, _, err = deaf.Incr(context.Background(), []byte(key), 1) })
		if c.answered("an increment with retries", err) {
			c.check(safety, sum == 1, "retries have incremented %s %d times", key, sum)
		}
	}
	var prefixes []string
	for i := range led {
		prefixes = append(prefixes, c.prefixIn(led[i].ID))
		increment(prefixes[i] + "connect")
		c.incrementOnce(c.rest, prefixes[i]+"once")
	}
	const oneWay = 20 * time.Millisecond
	heals, running := []func(){c.network.Slow(p.machine.ip, oneWay)}, []func(){}
	for _, prefix := range prefixes {
		running = append(running, c.beside(func() { increment(prefix + "retried") }))
	}
	c.sleep(oneWay * 3 / 2) // the requests have arrived, and their answers have not
	cutNodes := func() {
		for _, s := range c.of(identity.Node) {
			heals = append(heals, c.network.Cut(s.ip, p.machine.ip))
		}
	}
	cutNodes()
	c.replace(old)
	cutNodes() // the new node would be a detour
	c.aimAtNewPrimary("retries at a new copy", led...)
	c.network.Reset(p.machine.ip)
	for _, end := range slices.Concat(heals, running) {
		end()
	}
	for _, prefix := range prefixes {
		c.incrementOnce(c.rest, prefix+"once")
	}
}

// as runs f in another process than the operator's.
func (w *world) as(p *process, f func()) {
	done := make(chan struct{})
	p.spawn(func() {
		defer close(done)
		f()
	})
	w.outside(func() { <-done })
}

// partitionsApart finds a partition that stays writable on its survivors without the nodes of home.
func (c *cluster) partitionsApart() (home, other *api.Partition, survivors []*server) {
	all := c.partitions()
	for i := range all {
		for j := range all {
			home, other = &all[i], &all[j]
			survivors = slices.DeleteFunc(c.holders(), func(s *server) bool { return home.Holds(s.id) || !other.Holds(s.id) })
			if len(survivors) >= int(c.shape.MinInSync) {
				return home, other, survivors
			}
		}
	}
	return nil, nil, nil
}

// lockAcrossMove kills all copies of the partition that decides some transactions, and moves their locked keys.
func lockAcrossMove(c *cluster, begun func()) {
	home, other, survivors := c.partitionsApart()
	if home == nil {
		return
	}
	begun()
	c.limit(64<<20, 8)
	dead := slices.DeleteFunc(c.of(identity.Node), func(s *server) bool { return !home.Holds(s.id) })
	c.say("  of %v, with locks on %v", dead, survivors)
	c.causes += 2*len(dead) + len(survivors)
	release := c.hold(dead...)
	first, second := c.prefixIn(home.ID), c.prefixIn(other.ID)
	var running []func()
	for n := range 40 { // the kill finds them in all phases
		running = append(running, c.beside(func() {
			c.answered("a pair of keys", c.transact(putLine(fmt.Sprint(first, n)), putLine(fmt.Sprint(second, n))))
		}))
		c.sleep(500 * time.Microsecond)
	}
	for _, s := range dead {
		s.kill()
	}
	for _, s := range survivors {
		running = append(running, c.beside(func() { c.replace(s) }))
	}
	c.aimAtNewPrimary("locks at a new copy", *other)
	for _, s := range dead {
		s.restart()
	}
	release()
	for _, wait := range running {
		wait()
	}
	c.await("each transaction has written both keys or none", func() error {
		decided, homeErr := c.export(first)
		found, otherErr := c.export(second)
		want := map[string]string{}
		for key, value := range decided {
			want[second+strings.TrimPrefix(key, first)] = value
		}
		return errors.Join(homeErr, otherErr, difference(want, found))
	})
}

// cutPowerAfterTrim strikes when a node drops a segment of its log. Within a run, only a low disk makes it do that.
func (l *ledger) cutPowerAfterTrim(c *cluster, begun func()) {
	s := c.server(c.write(aimedPrefix+"0", "").Node)
	defer c.hold(s)()
	begun()
	c.say("  of %s", s)
	c.causes += 2 // copies may leave the low disk, and return
	c.insist(words("rebalance pause"))
	defer c.insist(words("rebalance resume"))
	value := strings.Repeat("x", 30<<10)
	write := func() {
		s.leaveFree(300 * spaceUnit)
		l.add(c, 2)
		c.write(aimedPrefix+"0", value)
		c.hotBytes += int64(len(value))
		c.sleep(500 * time.Millisecond)
	}
	for range 10 { // with the next flush, the segments that were flushed long ago go first
		write()
	}
	segments, logDir, struck := 0, "", false
	heal := raise(&s.disk.slowBy, int64(20*time.Millisecond)) // no flush ends between two looks
	wait := c.beside(func() {
		for !struck {
			write()
		}
	})
	c.aim("a trimmed log", 20*time.Millisecond, func() bool {
		before := segments
		segments = 0
		walk(s.files, "", func(path string, _ int64) {
			if strings.HasSuffix(path, ".log") && !strings.Contains(path, "/data/") {
				segments, logDir = segments+1, filepath.Dir(path)
			}
		})
		return segments < before
	})
	struck = true
	dir := need(s.files.OpenDir(logDir))
	must(errors.Join(dir.Sync(), dir.Close())) // a file system may save a removal at any time
	s.cutPower()()
	heal()
	s.disk.taken.Store(0)
	s.restart()
	wait()
}

func TestStateFaults(t *testing.T) {
	small := shape{Coordinators: 1, Nodes: 5, Gateways: 1, Partitions: 16, Replicas: 2, MinInSync: 2}
	playIn(t, small, func(c *cluster, kept *ledger) {
		c.observe()
		stateFaults(kept).tryAll(c)
		c.compareCopies()
	})
}
