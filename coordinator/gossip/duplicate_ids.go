package gossip

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/kringdb/kring/internal/system"
)

// Two processes may run as the same member: a machine was cloned, or settings were copied. The one that ran first stays
// the member, for as long as it answers. An ordinary restart looks similar for about a second, because gossip still
// believes that the old process is alive. So each process asks the old one itself, which takes two probe timeouts at
// most.
const (
	duplicateProbeInterval  = time.Second // applies while two processes run as the same member
	pingAttempts            = 2
	clashExpiry             = time.Minute
	maxClashes              = 256
	simultaneousStartWindow = time.Second      // boots that became known within this time are ordered by their own clocks
	displacementWindow      = 10 * time.Second // how long after its start a process may learn that another one is the member
	maxConcurrentPings      = 64
)

// Clash says that several processes run as the same member.
type Clash struct {
	Role    Role
	ID      string
	Address string   // gossip address of the process that remains the member
	Others  []string // gossip addresses of the other processes, sorted
	Seen    time.Time
}

// startedBefore reports whether m started before other, by their own clocks.
func (m *Member) startedBefore(other *Member) bool {
	return cmp.Or(m.Started.Compare(other.Started), cmp.Compare(m.BootID, other.BootID)) < 0
}

// membersFromInstances reduces all boots of this cluster to one Member for each role and ID, sorted by ID, then by role.
func membersFromInstances(instances map[string]Member, cluster uint64) []Member {
	byName := make(map[memberKey]Member, len(instances))
	var several map[memberKey][]Member // all boots of the names that have more than one
	for _, m := range instances {
		if isForeignCluster(cluster, m.clusterDigest) {
			continue
		}
		first, ok := byName[m.key()]
		if !ok {
			byName[m.key()] = m
			continue
		}
		if several == nil {
			several = make(map[memberKey][]Member)
		}
		if several[m.key()] == nil {
			several[m.key()] = []Member{first}
		}
		several[m.key()] = append(several[m.key()], m)
	}
	for n, all := range several {
		byName[n] = pickActiveInstance(all)
	}
	out := slices.Collect(maps.Values(byName))
	slices.SortFunc(out, func(a, b Member) int { return cmp.Or(cmp.Compare(a.ID, b.ID), cmp.Compare(a.Role, b.Role)) })
	return out
}

// pickActiveInstance returns the boot that is the member, of all boots with the same role and ID. If none is alive, that is the
// newest. Of the live boots at one address, only the newest can run, because it has the port. If boots at several
// addresses are alive, the address that was known first keeps the member, unless its boot does not answer.
func pickActiveInstance(instances []Member) Member {
	live := slices.DeleteFunc(slices.Clone(instances), func(m Member) bool { return !m.Alive })
	if len(live) == 0 {
		return slices.MaxFunc(instances, func(a, b Member) int {
			return cmp.Or(a.Started.Compare(b.Started), cmp.Compare(a.BootID, b.BootID))
		})
	}
	running := runningInstances(live)
	chosen := running[0]
	for _, m := range running[1:] {
		if m.addressKnownSince.Sub(chosen.addressKnownSince) < simultaneousStartWindow && m.startedBefore(&chosen) {
			chosen = m
		}
	}
	chosen.Rivals = len(live) - 1
	return chosen
}

// runningInstances returns the newest boot at each address, in the order in which the addresses became known. It drops the
// boots that did not answer, unless none did, and then likewise those that belong to no cluster yet. The order alone would not
// do: if gossip has taken the member for dead, it may know a process with an empty directory for longer.
func runningInstances(live []Member) []Member {
	newest := make(map[string]Member, len(live))
	for _, m := range live {
		if old, ok := newest[m.Address]; ok {
			held := old.addressKnownSince
			if m.addressKnownSince.Before(held) {
				held = m.addressKnownSince
			}
			if m.startedBefore(&old) {
				m = old
			}
			m.addressKnownSince = held
		}
		newest[m.Address] = m
	}
	running := filterOrAll(slices.Collect(maps.Values(newest)), func(m Member) bool { return !m.probeFailed })
	running = filterOrAll(running, func(m Member) bool { return m.clusterDigest != 0 })
	slices.SortFunc(running, func(a, b Member) int {
		return cmp.Or(a.addressKnownSince.Compare(b.addressKnownSince), a.Started.Compare(b.Started), cmp.Compare(a.BootID, b.BootID))
	})
	return running
}

// filterOrAll returns the boots that are good, or all if none is.
func filterOrAll(instances []Member, good func(Member) bool) []Member {
	if !slices.ContainsFunc(instances, good) {
		return instances
	}
	return slices.DeleteFunc(instances, func(m Member) bool { return !good(m) })
}

// runDuplicateProbes asks the live boots that share a role and ID whether they run. It repeats that while there are any.
func (g *Gossip) runDuplicateProbes(ctx context.Context) {
	changes := g.Subscribe()
	defer changes.Close()
	ticks := time.NewTimer(g.phase.Until(duplicateProbeInterval))
	defer ticks.Stop()
	for {
		if duplicates := g.view.duplicateInstances(); len(duplicates) > 0 {
			g.view.applyProbeResults(g.BootID(), time.Now(), duplicates, g.probeInstances(duplicates))
		}
		select {
		case <-ctx.Done():
			return
		case <-changes.C:
		case <-ticks.C:
			ticks.Reset(g.phase.Until(duplicateProbeInterval))
		}
	}
}

// duplicateInstances returns the live boots of each member that has some at several addresses.
func (v *view) duplicateInstances() [][]Member {
	v.mu.Lock()
	defer v.mu.Unlock()
	addresses := make(map[memberKey]string, len(v.instances))
	several := make(map[memberKey][]Member)
	for _, m := range v.instances {
		if !v.isLiveMember(&m) {
			continue
		}
		if address, ok := addresses[m.key()]; ok && address != m.Address {
			several[m.key()] = nil
		}
		addresses[m.key()] = m.Address
	}
	if len(several) == 0 {
		return nil
	}
	for _, m := range v.instances {
		if all, ok := several[m.key()]; ok && v.isLiveMember(&m) {
			several[m.key()] = append(all, m)
		}
	}
	return slices.Collect(maps.Values(several))
}

// isLiveMember reports whether m is alive and may belong to this cluster. Called with mu held.
func (v *view) isLiveMember(m *Member) bool {
	return m.Alive && !m.Leaving && !isForeignCluster(v.clusterDigest, m.clusterDigest)
}

// liveness is what this process knows about a boot after asking it.
type liveness uint8

const (
	processExited       liveness = iota // nothing answers
	processUnresponsive                 // its machine accepts connections to it, but it is too slow to answer
	processRunning                      // it answered
)

// probeInstances asks boots whether they run. The result has the boot IDs as keys.
func (g *Gossip) probeInstances(duplicates [][]Member) map[uint64]liveness {
	instances := slices.Concat(duplicates...)
	listeners := make(map[string]int, len(instances))
	for i := range instances {
		listeners[instances[i].GRPCAddress]++
	}
	probed := make(map[uint64]liveness, len(instances))
	var mu sync.Mutex
	var asking errgroup.Group
	asking.SetLimit(maxConcurrentPings)
	for _, m := range instances {
		asking.Go(func() error {
			found := g.probeInstance(&m, listeners[m.GRPCAddress] == 1)
			mu.Lock()
			defer mu.Unlock()
			probed[m.BootID] = found
			return nil
		})
	}
	_ = asking.Wait() // none returns an error
	return probed
}

// probeInstance asks one boot of a member whether it runs. Another process at the same address does not answer for it. alone says
// that no other boot has its gRPC address.
//
// If the process has ended, its machine refuses connections to that address at once. So an ordinary restart with a new
// address is not delayed by unanswered pings.
func (g *Gossip) probeInstance(m *Member, alone bool) liveness {
	if m.BootID == g.BootID() {
		return processRunning
	}
	silence := processExited
	if m.GRPCAddress != "" && alone {
		conn, err := system.DialTimeout(m.GRPCAddress, probeTimeout)
		if errors.Is(err, syscall.ECONNREFUSED) {
			return processExited
		}
		if err == nil {
			silence, err = processUnresponsive, conn.Close()
		}
		if err != nil {
			g.logger.Debug("gossip: asking whether a process runs", "address", m.GRPCAddress, "error", err)
		}
	}
	for range pingAttempts {
		if g.ping(m) {
			return processRunning
		}
	}
	return silence
}

// ping reports whether this boot of a member answers a datagram.
func (g *Gossip) ping(m *Member) bool {
	address, err := netip.ParseAddrPort(m.Address)
	if err == nil {
		_, err = g.list.Load().Ping(memberName(m.Role, m.ID, m.BootID), net.UDPAddrFromAddrPort(address))
	}
	return err == nil
}

// applyProbeResults records which boots have ended, and which clashes there are. self is the boot ID of this process.
func (v *view) applyProbeResults(self uint64, now time.Time, duplicates [][]Member, probed map[uint64]liveness) {
	v.mu.Lock()
	defer v.mu.Unlock()
	changed, displaced := false, v.displacedByBootID
	for _, instances := range duplicates {
		for i := range instances {
			m := &instances[i]
			m.probeFailed = probed[m.BootID] == processExited
			named := memberName(m.Role, m.ID, m.BootID)
			if known, ok := v.instances[named]; ok && known.probeFailed != m.probeFailed {
				known.probeFailed, changed = m.probeFailed, true
				v.instances[named] = known
			}
		}
		if v.recordClash(now, instances, probed) {
			changed = true
		}
		if own := slices.IndexFunc(instances, func(m Member) bool { return m.BootID == self }); own >= 0 {
			v.handleDuplicatesOfSelf(&instances[own], instances, probed)
		}
	}
	if changed || v.displacedByBootID != displaced {
		v.notifySubscribers()
	}
}

// recordClash records a clash if several of these boots of one member ran at the same time. It reports whether
// the clash is new. Called with mu held.
func (v *view) recordClash(now time.Time, instances []Member, probed map[uint64]liveness) bool {
	member := pickActiveInstance(instances)
	if probed[member.BootID] != processRunning {
		return false
	}
	clash := Clash{Role: member.Role, ID: member.ID, Address: member.Address, Seen: now}
	for i := range instances {
		m := &instances[i]
		// A later boot may have ended since. An earlier one that does not answer was replaced by an ordinary restart.
		later := member.startedBefore(m) && !m.addressKnownSince.Before(member.addressKnownSince)
		if m.Address == member.Address || probed[m.BootID] != processRunning && !later {
			continue
		}
		clash.Others = append(clash.Others, m.Address)
	}
	if len(clash.Others) == 0 {
		return false
	}
	slices.Sort(clash.Others)
	old, known := v.clashes[member.key()]
	if !known && len(v.clashes) >= maxClashes {
		return false
	}
	v.clashes[member.key()] = clash
	return !known || !slices.Equal(old.Others, clash.Others)
}

// handleDuplicatesOfSelf logs every other process that runs as the same member as this one, and decides which of them is the copy: a
// process of a cluster that finds another one of that cluster right after its own start. If both have just started, the
// earlier one stays. Called with mu held.
func (v *view) handleDuplicatesOfSelf(own *Member, instances []Member, probed map[uint64]liveness) {
	for i := range instances {
		m := &instances[i]
		if probed[m.BootID] != processRunning || m.Address == own.Address {
			continue
		}
		if !v.loggedDuplicates[m.BootID] && len(v.loggedDuplicates) < maxClashes {
			v.loggedDuplicates[m.BootID] = true
			v.logger.Warn("gossip: another process runs as this member: stop one of them, or give it an ID and a data directory of its own",
				"role", m.Role.String(), "id", m.ID, "address", own.Address, "other", m.Address)
		}
		// What gossip first tells of the other one may be old, and lack its cluster. So this is repeated.
		young := m.Since.Sub(own.Since) < displacementWindow
		if young && own.clusterDigest != 0 && m.clusterDigest == own.clusterDigest && (m.startedBefore(own) || own.Started.Sub(m.Started).Abs() >= displacementWindow) {
			v.displacedByBootID = m.BootID
		}
	}
}

// Displaced returns the process that runs as the same member as this one and has started before. ok is false if there
// is none.
func (g *Gossip) Displaced() (m Member, ok bool) {
	v := g.view
	v.mu.Lock()
	defer v.mu.Unlock()
	m, ok = v.instances[memberName(g.config.Role, g.config.ID, v.displacedByBootID)]
	return m, ok && m.Alive && !m.Leaving && !m.probeFailed
}

// Clashes returns the members as which several processes ran in the last minute, sorted by ID, then by role.
func (g *Gossip) Clashes() []Clash {
	v := g.view
	v.mu.Lock()
	defer v.mu.Unlock()
	maps.DeleteFunc(v.clashes, func(_ memberKey, c Clash) bool { return time.Since(c.Seen) > clashExpiry })
	out := slices.Collect(maps.Values(v.clashes))
	slices.SortFunc(out, func(a, b Clash) int { return cmp.Or(cmp.Compare(a.ID, b.ID), cmp.Compare(a.Role, b.Role)) })
	return out
}

// Elsewhere returns a process with this role and ID that runs now with another gRPC address. It asks that process, which
// takes two probe timeouts at most.
func (g *Gossip) Elsewhere(role Role, id, grpcAddress string) (m Member, ok bool) {
	v := g.view
	v.mu.Lock()
	var others []Member
	for _, m := range v.instances {
		if m.Role == role && m.ID == id && m.GRPCAddress != grpcAddress && v.isLiveMember(&m) {
			others = append(others, m)
		}
	}
	v.mu.Unlock()
	if len(others) == 0 {
		return Member{}, false
	}
	probed := g.probeInstances([][]Member{others})
	if i := slices.IndexFunc(others, func(m Member) bool { return probed[m.BootID] == processRunning }); i >= 0 {
		return others[i], true
	}
	return Member{}, false
}
