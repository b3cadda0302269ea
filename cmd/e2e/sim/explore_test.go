//go:build sim

package sim

import (
	"maps"
	"slices"
	"strings"
	"time"
)

// act is a fault, an operation or a recovery. If it is possible now, it calls begun, and returns when it is over.
type act func(c *cluster, begun func())

// acts are the acts of one kind, by name.
type acts struct {
	kind string
	all  map[string]act
}

func actNames() (names []string) {
	for _, a := range []acts{
		faultActs(), aimedFaults(nil), nodeOperations(), settingOperations(), recoveries(), calmOperations(), effects(), namedFaults(),
		stateFaults(nil), disasters(nil), switches(nil),
	} {
		for name := range a.all {
			names = append(names, a.kind+" "+name)
		}
	}
	return names
}

// some returns a random part of the acts that -only allows. A run with few kinds reaches states that a mix of all keeps undoing.
func (a acts) some(w *world, percent int) (names []string) {
	for _, name := range slices.Sorted(maps.Keys(a.all)) {
		if *only == "" && w.chance(percent) || slices.Contains(strings.Split(*only, ","), name) {
			names = append(names, name)
		}
	}
	return names
}

// try runs one of the named acts, and reports whether it was possible.
func (a acts) try(c *cluster, names ...string) (possible bool) {
	name := pick(c.world, names...)
	if name == "" {
		return false
	}
	a.all[name](c, func() {
		c.say("%s%s %s", c.prefix, a.kind, name)
		c.outcome.Counts[a.kind+" "+name]++
		c.causes, possible = c.causes+1, true
	})
	return possible
}

// tryAll runs each act once. The cluster must heal after each.
func (a acts) tryAll(c *cluster) {
	for _, name := range slices.Sorted(maps.Keys(a.all)) {
		c.check(progress, a.try(c, name), "%s was not possible", name)
		c.heal()
	}
}

const rounds = 2

// explore is the scenario of a seed: storms under load, changes in calm weather, and then recoveries that lose data.
func (w *world) explore() {
	if w.seed%12 == 0 && *only == "" {
		w.fillLinks()
		return
	}
	w.shrinkThresholds()
	if w.chance(10) {
		w.secure()
	}
	c := w.newCluster("", w.randomShape())
	kept := c.newLedger()
	var p *protection
	if w.chance(40) || len(disasters(nil).some(w, 0))+len(switches(nil).some(w, 0)) > 0 {
		p = c.protect(kept)
	}
	c.observe()
	c.trueClocks = *only == "" && w.chance(30)
	load, auditTTLs := c.startClients(), c.writeLongTTLs()
	auditBackups := func() {}
	if p == nil && w.chance(40) {
		auditBackups = load.startBackups()
	}
	racing := c.startRacingClients()
	for range rounds {
		c.storm(p)
	}
	racing.stop()
	auditBackups() // backups would take a part of the rate of the next moves
	if alone := pick(w, effects(), effects(), namedFaults()); alone.try(c, alone.some(w, 100)...) {
		c.heal()
	}
	calmOperations().try(c, calmOperations().some(w, 50)...)
	c.heal()
	if aimed := aimedFaults(kept); aimed.try(c, aimed.some(w, 50)...) {
		c.heal()
	}
	load.audit()
	racing.audit(p)
	// These faults bring their own clients, and time is cheaper without the loads.
	for _, name := range stateFaults(kept).some(w, 40) {
		if stateFaults(kept).try(c, name) {
			c.heal()
		}
	}
	auditTTLs()
	c.awaitPlacement()
	c.checkLatencies(kept)
	if w.chance(30) { // a clash stays for a minute
		c.awaitNoWarning()
	}
	racing.awaitNoPages()
	c.awaitCleanUp()
	c.compareCopies()
	kept.audit(c)
	c.checkSpace(kept, load)
	if p != nil {
		names := disasters(p).some(w, 100)
		p.undergo(pick(w, names...), pick(w, names...))
	}
}

// storm lets faults, operations and at most one recovery overlap, and then waits until the cluster has healed.
func (c *cluster) storm(p *protection) {
	until := time.Now().Add(c.between(8*time.Second, 16*time.Second))
	var running []func()
	repeat := func(c *cluster, a acts, names []string, pause time.Duration) {
		running = append(running, c.beside(func() {
			for c.sleep(c.between(0, pause)); time.Now().Before(until); c.sleep(c.between(0, pause)) {
				a.try(c, names...)
			}
		}))
	}
	// The recovery takes its machines first. It keeps the operator from other commands where the manual needs that.
	running = append(running, c.beside(func() { recoveries().try(c, recoveries().some(c.world, 15)...) }))
	c.sleep(time.Millisecond)
	faults := faultActs().some(c.world, pick(c.world, 25, 50, 100))
	for range pick(c.world, 1, 3, 4, 5) {
		repeat(c, faultActs(), faults, time.Second)
	}
	repeat(c, nodeOperations(), nodeOperations().some(c.world, 50), 2*time.Second)
	repeat(c, settingOperations(), settingOperations().some(c.world, 50), 2*time.Second)
	if c.shape.Level != 0 {
		running = append(running, c.beside(func() {
			c.sleep(time.Until(until) / 2)
			c.tryToRaiseLevel()
		}))
	}
	if p != nil {
		repeat(p.standby, faultActs(), faults, 6*time.Second)
		running = append(running, c.beside(p.interruptApplier))
	}
	for _, wait := range running {
		wait()
	}
	c.say("the storm is over")
	c.heal()
	if p != nil {
		p.standby.heal()
	}
}

// heal waits until the cluster is whole, and checks what holds from then on.
func (c *cluster) heal() {
	for len(c.later) > 0 {
		undo := c.later[0]
		c.later = c.later[1:]
		undo()
	}
	c.await(c.prefix+"the cluster heals", c.notWhole)
	if c.shape.Level != 0 {
		c.insist(words("level raise"))
		c.shape.Level = 0
	}
	if c.damaged {
		c.sleep(2 * time.Second) // a gateway may still be connecting to a node that has just returned
		r := c.kring("check", "--wait")
		c.check(progress, r.err() == nil, "kring check fails, although each partition has intact copies: %s", r.output)
		c.await(c.prefix+"the cluster heals after its check", c.notWhole)
	}
	for _, undo := range c.afterHealing {
		undo()
	}
	if !c.held {
		c.insist(words("wait --healthy"))
	}
	c.say("the %scluster is whole", c.prefix)
	for _, name := range slices.Sorted(maps.Keys(c.claims)) {
		c.verify("since then, "+name, c.claims[name])
	}
	c.checkStores()
	if !c.held { // otherwise, the healing has not waited for the moves
		c.checkCosts()
	}
	c.afterHealing, c.fragile, c.damaged = nil, false, false
	for _, s := range c.servers {
		s.emptied = false
	}
}

// cutAllPower is a short scenario for the power cut alone.
func (w *world) cutAllPower() {
	c := w.newCluster("", shape{Coordinators: 1, Nodes: 3, Gateways: 1, Partitions: 8, Replicas: 3, MinInSync: 2})
	kept := c.newLedger()
	kept.add(c, 20)
	settingOperations().try(c, "default-ttl")
	recoveries().try(c, "blackout")
	c.heal()
	kept.audit(c)
}
