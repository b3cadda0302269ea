//go:build sim

package sim

import (
	"context"
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kringdb/kring/cmd/internal/identity"
	"github.com/kringdb/kring/gateway/api"
)

// This file has scenarios in which disks go back in time, and others that only look like that.

// snapshot copies the disks of servers. setBack kills the servers, and gives them those copies.
func snapshot(servers ...*server) (setBack func()) {
	dirs, files := map[*server]string{}, map[*server]*vfs.MemFS{}
	synctest.Wait() // no write to a real file is in progress
	for _, s := range servers {
		dirs[s], files[s] = s.dir, s.files.CrashClone(vfs.CrashCloneCfg{})
		if s.role == identity.Coordinator {
			dirs[s] = s.copyOfDir()
		}
	}
	return func() {
		for _, s := range servers {
			s.kill()
			s.dir, s.files = dirs[s], files[s]
		}
	}
}

func forAll(servers []*server, do func(*server)) {
	for _, s := range servers {
		do(s)
	}
}

// awaitSetBack checks that the cluster reports a set-back, and refuses changes. It then follows the remedy.
func (c *cluster) awaitSetBack(beforeRebuild func()) {
	c.sleep(2 * noticeWithin)
	status := c.kring("status").output
	c.check(truth, strings.Contains(status, "kring coordinator rebuild"), "the set-back is not reported: %s", status)
	for _, line := range []string{"default-ttl set other/ 1h", "readonly off", "rebalance pause", "sideline n1"} {
		c.check(truth, c.kring(strings.Fields(line)...).err() != nil, "kring %s succeeds after a set-back", line)
	}
	beforeRebuild()
	old := c.of(identity.Coordinator)
	forAll(old[1:], c.retire)
	old[0].kill()
	old[0].emptyDisk()
	nodes := strings.Join(addressesOf(c.of(identity.Node), "", grpcPort), ",")
	c.insist(words("coordinator rebuild --yes --nodes %s --id c1 --data %s --raft %s",
		nodes, old[0].dir, old[0].address(raftPort)))
	old[0].start()
	c.causes += 10
	c.heal()
}

func TestSetBackCoordinatorsAreReported(t *testing.T) {
	// Each case starts the coordinators.
	cases := map[string]func(c *cluster, start func()){
		"nodes run": func(_ *cluster, start func()) { start() },
		"the log passes stopped nodes": func(c *cluster, start func()) {
			forAll(c.of(identity.Node), (*server).stop)
			start()
			for i := range 20 {
				c.insist(words("rebalance limits --node-rate %dM", 50+i))
			}
			c.kring(words("default-ttl set other/ 1h")...)
			forAll(c.of(identity.Node), (*server).start)
		},
	}
	for name, restart := range cases {
		t.Run(name, func(t *testing.T) {
			play(t, 3, func(c *cluster) {
				keepsKeys := func() {
					c.insist(words("put orders/1 v"))
					listed := c.insist(words("ls orders/ -o json")).output
					c.check(safety, !strings.Contains(listed, "expires"), "a removed default TTL is back: %s", listed)
				}
				c.insist(words("default-ttl set orders/ 1h"))
				setBack := snapshot(c.of(identity.Coordinator)...)
				c.insist(words("default-ttl remove orders/"))
				setBack()
				restart(c, func() { forAll(c.of(identity.Coordinator), (*server).start) })
				c.awaitSetBack(keepsKeys)
				keepsKeys()
			})
		})
	}
}

func TestSetBackCoordinatorOffersNoWrites(t *testing.T) {
	play(t, 1, func(c *cluster) {
		servers := c.of(identity.Coordinator, identity.Gateway)
		setBack := snapshot(servers...)
		c.insist(words("readonly on"))
		setBack()
		forAll(servers, (*server).start)
		c.awaitSetBack(func() {
			c.check(truth, c.writable(c.server("g1")) != http.StatusOK, "/writablez returns 200, and the nodes are read-only")
		})
		c.insist(words("readonly off"))
	})
}

func TestSetBackCoordinatorRevivesNoToken(t *testing.T) {
	play(t, 1, func(c *cluster) {
		c.insist(words("token create anonymous --admin"))
		c.insist(words("token create leaver --replace --admin"))
		setBack := snapshot(c.server("c1"))
		c.insist(words("token revoke leaver"))
		setBack()
		c.server("c1").start()
		c.awaitSetBack(func() {})
		c.check(safety, !strings.Contains(c.insist(words("token list")).output, "leaver"), "a revoked token is back")
	})
}

// trimLogs overwrites one key until the nodes' logs have dropped all earlier entries.
func (c *cluster) trimLogs() {
	line := fmt.Appendf(nil, `{"key":"hot","value":"%s"}`, strings.Repeat("x", 30<<10))
	for range 100 {
		need(ask(c.world, func(ctx context.Context) ([]api.BatchAnswer, error) { return c.rest.Atomic(ctx, line, "") }))
		c.sleep(50 * time.Millisecond)
	}
}

// checkHeld takes a backup, and checks whether the target and the status show a loss.
func (c *cluster) checkHeld(target string, lost bool) {
	c.insist(words("backup %s", target))
	for _, args := range [][]string{words("backup list %s", target), words("status")} {
		shown := c.insist(args).output
		c.check(truth, strings.Contains(shown, "kring backup release") == lost, "lost writes: %t; %v says: %s", lost, args, shown)
	}
}

var threeNodes = shape{
	Coordinators: 1, Nodes: 3, Gateways: 1, Partitions: 8, Replicas: 3, MinInSync: 2, History: time.Second,
}

func TestOrderlyStopIsNoRollback(t *testing.T) {
	playIn(t, threeNodes, func(c *cluster, _ *ledger) {
		target := filepath.Join(c.dir, "target")
		c.trimLogs()
		backup := c.startJob(words("backup %s --continuous", target)...)
		c.sleep(2 * noticeWithin)
		c.server("c1").stop()
		c.sleep(70 * time.Second)
		c.insist(words("put hot v"))
		c.sleep(noticeWithin)
		backup.end()
		forAll(c.servers, (*server).stop)
		forAll(c.servers, (*server).start)
		c.heal()
		c.checkHeld(target, false)
	})
}

// The logs have passed the backup's positions, and are trimmed. The coordinators remember the backup.
func TestRollbackIsFoundWithoutLogs(t *testing.T) {
	for name, disks := range map[string]int{"one disk": 1, "all disks": 3} {
		t.Run(name, func(t *testing.T) {
			playIn(t, threeNodes, func(c *cluster, _ *ledger) {
				target, nodes := filepath.Join(c.dir, "target"), c.of(identity.Node)
				setBack := snapshot(nodes[:disks]...)
				c.insist(words("put hot lost"))
				c.checkHeld(target, false)
				setBack()
				forAll(nodes[:disks], (*server).start)
				c.heal()
				c.trimLogs()
				c.checkHeld(target, disks == len(nodes))
			})
		})
	}
}

// Without a backup in between, both losses have the same last moment.
func TestReleaseBeforeTheNextBackupCoversOneLoss(t *testing.T) {
	twoCopies := threeNodes
	twoCopies.Replicas = 2
	for _, again := range []bool{false, true} {
		t.Run(fmt.Sprint("again=", again), func(t *testing.T) {
			playIn(t, twoCopies, func(c *cluster, _ *ledger) {
				target := filepath.Join(c.dir, "target")
				loseAndRestore := func() {
					c.destroyPartition(func() {})
					c.insist(words("restore %s --merge", target))
				}
				release := func() {
					_, rest, found := strings.Cut(c.kring("status").output, "kring backup release")
					if c.check(truth, found, "the status shows no loss") {
						c.insist(words("backup release %s %s", target, strings.Fields(rest)[1]))
					}
					c.check(truth, !c.warns("loss_held"), "the status shows a released loss")
				}
				c.checkHeld(target, false)
				loseAndRestore()
				release()
				if again {
					loseAndRestore()
					c.checkHeld(target, true)
					release()
				}
				c.checkHeld(target, false)
			})
		})
	}
}

// The only copy that stays must be a complete one, although the primary restarts from an older disk.
func TestSetBackNodeDoesNotBecomeTheOnlyCopy(t *testing.T) {
	for _, nodes := range []int{2, 3} {
		for _, delay := range []time.Duration{0, 20 * time.Second} {
			t.Run(fmt.Sprintf("%d nodes, the others start after %v", nodes, delay), func(t *testing.T) {
				s := shape{Coordinators: 1, Nodes: nodes, Gateways: 1, Partitions: 8, MinInSync: 2}
				s.Replicas = uint32(nodes)
				playIn(t, s, func(c *cluster, kept *ledger) {
					all := c.of(identity.Node)
					setBack := snapshot(all[0])
					kept.add(c, 100)
					forAll(all[1:], (*server).kill)
					setBack()
					c.sleep(noticeWithin)
					c.insist(words("replicas 1 --yes"))
					c.replicas = 1
					all[0].start()
					c.sleep(delay)
					forAll(all[1:], (*server).start)
				})
			})
		}
	}
}
