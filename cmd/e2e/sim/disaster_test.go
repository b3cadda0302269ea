//go:build sim

package sim

import (
	"context"
	"errors"
	"maps"
	"net/http"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/kringdb/kring/cmd/internal/identity"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/ring"
)

// protection is a continuous backup with retention, and a standby that follows it.
type protection struct {
	source, standby *cluster
	ledger          *ledger
	target, keep    string
	backup, applier *job
	printed         [][]string // the commands that kring recover has printed, the newest first
}

func (c *cluster) protect(kept *ledger) *protection {
	p := &protection{source: c, ledger: kept, target: filepath.Join(c.dir, "target")}
	s := shape{Coordinators: 1, Nodes: 1, Gateways: 1, Partitions: 4, Replicas: 1, MinInSync: 1}
	if c.chance(30) {
		s.Nodes, s.Replicas, s.MinInSync = 3, 2, 2
	}
	p.standby = c.newCluster("standby/", s)
	p.standby.readOnly = promise{}
	follow := func() {
		p.applier = p.standby.startJob("restore", p.target, "--follow")
		c.sleep(3 * time.Second)
		p.standby.readOnly = promise{since: time.Now(), holds: true}
		status := p.standby.writable(p.standby.of(identity.Gateway)[0])
		c.check(truth, status != http.StatusOK, "a balancer finds a cluster writable whose applier has started 3 s ago")
	}
	early := c.chance(30) // before the first backup exists
	if early {
		follow()
	}
	p.startBackup(pick(c.world, "--keep-daily 14", "--keep 1", keepAnHour))
	if !early {
		follow()
	}
	p.awaitStandby()
	p.standby.observe()
	return p
}

const keepAnHour = "--keep-within 1h"

// startBackup starts the continuous backup, or restarts it with another retention.
func (p *protection) startBackup(keep string) {
	if keep == p.keep {
		return
	}
	if p.backup != nil {
		p.backup.end()
	}
	p.source.backedUp = true
	p.keep, p.backup = keep, p.source.startJob(words("backup %s --continuous --every 1m %s", p.target, keep)...)
}

// interruptApplier lets the standby fall behind, so that its next step has several changes of a key.
func (p *protection) interruptApplier() {
	p.applier.end()
	p.source.sleep(p.source.between(2*time.Second, 8*time.Second))
	p.applier = p.standby.startJob("restore", p.target, "--follow")
}

// awaitStandby adds keys to the ledger, and waits until the standby has all. So the backup has them too.
func (p *protection) awaitStandby() {
	p.ledger.add(p.source, 10)
	p.source.await("the standby has all keys", func() error {
		missing, err := p.ledger.missing(p.standby)
		if len(missing) > 0 {
			return errorOf("it lacks " + missing[0] + "; the applier has said: " + lastLines(p.applier.last.output, 2))
		}
		return err
	})
}

// awaitSaved adds keys to the ledger, and waits until the backup has them.
func (p *protection) awaitSaved() {
	if !p.standby.held {
		p.awaitStandby()
		return
	}
	p.ledger.add(p.source, 10)
	p.ledger.add(p.source, 1)
	p.source.await("the backup has the last key", func() error {
		r := p.source.kring(words("restore %s --dry-run --to-prefix saved/ --prefix %s%d", p.target, ledgerPrefix, len(p.ledger.values)-1)...)
		if !strings.Contains(r.output, "keys to write: 1") {
			return errors.New(r.output)
		}
		return r.err()
	})
}

// undergo runs recoveries in a row. The next one may come before the operator has brought the keys back. In the end, the source and the
// standby must have all keys that the backup has ever had.
func (p *protection) undergo(names ...string) {
	c := p.source
	for i, name := range names {
		p.awaitSaved()
		disasters(p).try(c, name)
		c.heal()
		if !p.standby.held || i == len(names)-1 || c.chance(30) {
			p.bringKeysBack()
			p.ledger.audit(c)
		}
		p.standby.heal()
	}
	p.awaitStandby()
	c.check(truth, !c.warns("loss_held"), "the status shows a loss, and each real one is released")
	switches(p).try(c, switches(p).some(c.world, 100)...)
}

// bringKeysBack runs the commands that Kring has printed after losses. The standby then follows again.
func (p *protection) bringKeysBack() {
	if !p.standby.held {
		return
	}
	c := p.source
	c.sleep(c.between(0, 20*time.Second)) // the operator reads the manual, and the jobs keep running
	for _, step := range p.printed {
		for _, next := range c.insist(step).commands() { // the restore names the command that ends the hold on its moment
			c.insist(next)
		}
	}
	p.awaitSaved()
	for _, step := range c.insist(words("backup list %s", p.target)).commands() {
		c.insist(step)
	}
	p.printed, p.standby.held = nil, false
}

// pairs returns each ordered pair of disasters.
func pairs() (all [][]string) {
	names := slices.Sorted(maps.Keys(disasters(nil).all))
	for _, first := range names {
		for _, second := range names {
			all = append(all, []string{first, second})
		}
	}
	return all
}

// undergoPair is a short scenario without storms. Consecutive seeds take the pairs in turn.
func (w *world) undergoPair() {
	w.shrinkThresholds()
	c := w.newCluster("", shape{Coordinators: 1, Nodes: 3, Gateways: 1, Partitions: 8, Replicas: 2, MinInSync: 2})
	p := c.protect(c.newLedger())
	c.observe()
	p.undergo(pairs()[w.seed%uint64(len(pairs()))]...)
}

func disasters(p *protection) acts {
	ofStandby := func(do act) act { return func(_ *cluster, begun func()) { do(p.standby, begun) } }
	all := map[string]act{
		"lost-copies":         func(_ *cluster, begun func()) { p.loseCopies(begun) },
		"wrong-delete":        func(_ *cluster, begun func()) { p.deleteByMistake(begun) },
		"older-disks":         func(c *cluster, begun func()) { p.setDisksBack(c, begun); p.standby.held = true },
		"standby-older-disks": ofStandby(p.setDisksBack),
		"standby-lost-copies": ofStandby(func(c *cluster, begun func()) { c.destroyPartition(begun) }),
	}
	for _, name := range []string{"blackout", "restore-coordinators", "rebuild-coordinators"} {
		all["source-"+name], all["standby-"+name] = recoveries().all[name], ofStandby(recoveries().all[name])
	}
	return acts{"recovery", all}
}

// destroyPartition loses all disks with a copy of one partition, and follows "Every in-sync copy is lost". It returns the output of
// kring recover, and the partitions that this has announced as lost.
func (c *cluster) destroyPartition(begun func()) (r result, announced []uint32) {
	begun()
	c.growTo(c.replicas + 1) // kring recover needs a node that runs
	c.awaitRest()
	var lost []*server
	c.await("the partition map", func() error {
		table, err := get[api.Ring](c, api.RingPath)
		if err == nil {
			chosen := pick(c.world, table.Partitions...)
			lost = slices.DeleteFunc(c.of(identity.Node), func(s *server) bool { return !chosen.Holds(s.id) })
		}
		return err
	})
	c.say("  of %v", lost)
	c.causes += 2 * len(lost) // each fails, and is filled again
	c.lostCopies = true
	release := c.hold(lost...)
	for _, s := range lost {
		s.kill()
	}
	c.sleep(c.between(5*time.Second, 8*time.Second))
	offline, err := ask(c.world, c.rest.OfflinePartitions)
	if !c.check(truth, err == nil && len(offline.Partitions) > 0, "no partition is offline, although %v are dead: %v", lost, err) {
		return r, nil
	}
	for i := range offline.Partitions {
		announced = append(announced, offline.Partitions[i].Partition)
	}
	r = c.insist(words("recover --yes --accept-empty"))
	for _, s := range lost {
		c.refill(s)
	}
	release()
	c.heal()
	return r, announced
}

func (p *protection) loseCopies(begun func()) {
	c := p.source
	absent := need(p.ledger.missing(c))
	recovered, announced := c.destroyPartition(begun)
	missing, err := p.ledger.missing(c)
	c.check(progress, err == nil, "the keys cannot be read after kring recover: %v", err)
	for _, key := range missing {
		id := uint32(ring.PartitionOf([]byte(key), c.shape.Partitions))
		c.check(safety, slices.Contains(announced, id) || slices.Contains(absent, key),
			"%s of partition %d is lost, and kring recover has announced only %v", key, id, announced)
	}
	c.check(truth, len(recovered.commands()) > 0, "kring recover has printed no restore: %s", recovered.output)
	p.printed, p.standby.held = append(recovered.commands(), p.printed...), true
}

// setDisksBack restarts a whole cluster from snapshots of its disks, which lack the newest keys.
func (p *protection) setDisksBack(c *cluster, begun func()) {
	begun()
	c.awaitRest()
	defer c.hold(c.servers...)()
	setBack := snapshot(c.servers...)
	p.awaitSaved()
	setBack()
	c.setBack = true
	c.last()
	for _, s := range c.servers {
		s.start()
	}
}

// deleteByMistake follows "I deleted the wrong keys". The standby follows the deletion and the restore without a question.
func (p *protection) deleteByMistake(begun func()) {
	c := p.source
	begun()
	defer p.startBackup(p.keep)
	p.startBackup(keepAnHour) // with a shorter retention, the next backup would prune the moment before the mistake
	p.awaitSaved()
	absent := need(p.ledger.missing(c))
	c.insist(words("del --prefix %s1", ledgerPrefix))
	c.await("the standby deletes the keys too", func() error {
		missing, err := p.ledger.missing(p.standby)
		if err == nil && len(missing) == 0 && !p.standby.held {
			return errors.New("it has all")
		}
		return err
	})
	c.await("the deleted keys are back", func() error {
		changes := c.kring(words("backup changes %s --prefix %s --deletes", p.target, ledgerPrefix)...)
		for _, before := range regexp.MustCompile(`(?m)^\d\S+Z`).FindAllString(changes.output, -1) {
			c.insist(words("restore %s --prefix %s --merge --at %s", p.target, ledgerPrefix, before))
		}
		missing, err := p.ledger.missing(c)
		if len(missing) > len(absent) {
			return errors.New("the cluster lacks " + missing[0])
		}
		return err
	})
}

// switches end a run: the standby takes over.
func switches(p *protection) acts {
	return acts{"recovery", map[string]act{
		"planned-switch": func(c *cluster, begun func()) {
			begun()
			p.ledger.add(c, 10) // the standby may not have these yet
			c.close()
			p.promote("--fail-on-gap")
		},
		"lost-region": func(c *cluster, begun func()) {
			begun()
			for _, s := range c.servers {
				s.cutPower()
			}
			c.last()
			p.promote()
		},
		"lost-cluster": func(c *cluster, begun func()) {
			begun()
			p.backup.end()
			for _, s := range c.servers {
				c.retire(s)
			}
			next := c.newCluster("next/", shape{Coordinators: 1, Nodes: 3, Gateways: 1, Partitions: 8, Replicas: 3, MinInSync: 2})
			next.insist(words("restore %s --settings", p.target))
			p.ledger.audit(next)
		},
	}}
}

func (p *protection) promote(flags ...string) {
	c := p.standby
	c.readOnly = promise{}
	c.insist(append(words("restore %s --promote", p.target), flags...))
	c.readOnly = promise{since: time.Now()}
	_, err := ask(c.world, func(ctx context.Context) ([]api.BatchAnswer, error) {
		return c.rest.Atomic(ctx, []byte(`{"key":"promoted","value":"yes"}`), "")
	})
	c.check(truth, err == nil, "the promoted cluster takes no write: %v", err)
	p.ledger.audit(c)
}
