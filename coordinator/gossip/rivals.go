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
	probeRivalsEvery = time.Second // while two processes run as the same member
	settlePings      = 2
	clashForgets     = time.Minute
	maxClashes       = 256
	sameMoment       = time.Second      // boots that became known within this time are ordered by their own clocks
	youngFor         = 10 * time.Second // how long after its start a process may learn that another one is the member
	maxPings         = 64               // at once
)

// Clash says that several processes run as the same member.
type Clash struct {
	Role    Role
	ID      string
	Address string   // gossip address of the process that remains the member
	Others  []string // gossip addresses of the other processes, sorted
	Seen    time.Time
}

// before reports whether m started before other, by their own clocks.
func (m *Member) before(other *Member) bool {
	return cmp.Or(m.Started.Compare(other.Started), cmp.Compare(m.BootID, other.BootID)) < 0
}

// collapse reduces all boots of this cluster to one Member for each role and ID, sorted by ID, then by role.
func collapse(boots map[string]Member, cluster uint64) []Member {
	byName := make(map[name]Member, len(boots))
	var several map[name][]Member // all boots of the names that have more than one
	for _, m := range boots {
		if foreign(cluster, m.cluster) {
			continue
		}
		first, ok := byName[m.name()]
		if !ok {
			byName[m.name()] = m
			continue
		}
		if several == nil {
			several = make(map[name][]Member)
		}
		if several[m.name()] == nil {
			several[m.name()] = []Member{first}
		}
		several[m.name()] = append(several[m.name()], m)
	}
	for n, all := range several {
		byName[n] = pick(all)
	}
	out := slices.Collect(maps.Values(byName))
	slices.SortFunc(out, func(a, b Member) int { return cmp.Or(cmp.Compare(a.ID, b.ID), cmp.Compare(a.Role, b.Role)) })
	return out
}

// pick returns the boot that is the member, of all boots with the same role and ID. If none is alive, that is the
// newest. Of the live boots at one address, only the newest can run, because it has the port. If boots at several
// addresses are alive, the address that was known first keeps the member, unless its boot does not answer.
func pick(boots []Member) Member {
	live := slices.DeleteFunc(slices.Clone(boots), func(m Member) bool { return !m.Alive })
	if len(live) == 0 {
		return slices.MaxFunc(boots, func(a, b Member) int {
			return cmp.Or(a.Started.Compare(b.Started), cmp.Compare(a.BootID, b.BootID))
		})
	}
	running := runningOf(live)
	chosen := running[0]
	for _, m := range running[1:] {
		if m.held.Sub(chosen.held) < sameMoment && m.before(&chosen) {
			chosen = m
		}
	}
	chosen.Rivals = len(live) - 1
	return chosen
}

// runningOf returns the newest boot at each address, in the order in which the addresses became known. It drops the
// boots that did not answer, unless none did, and then likewise those that belong to no cluster yet. The order alone would not
// do: if gossip has taken the member for dead, it may know a process with an empty directory for longer.
func runningOf(live []Member) []Member {
	newest := make(map[string]Member, len(live))
	for _, m := range live {
		if old, ok := newest[m.Address]; ok {
			held := old.held
			if m.held.Before(held) {
				held = m.held
			}
			if m.before(&old) {
				m = old
			}
			m.held = held
		}
		newest[m.Address] = m
	}
	running := prefer(slices.Collect(maps.Values(newest)), func(m Member) bool { return !m.silent })
	running = prefer(running, func(m Member) bool { return m.cluster != 0 })
	slices.SortFunc(running, func(a, b Member) int {
		return cmp.Or(a.held.Compare(b.held), a.Started.Compare(b.Started), cmp.Compare(a.BootID, b.BootID))
	})
	return running
}

// prefer returns the boots that are good, or all if none is.
func prefer(boots []Member, good func(Member) bool) []Member {
	if !slices.ContainsFunc(boots, good) {
		return boots
	}
	return slices.DeleteFunc(boots, func(m Member) bool { return !good(m) })
}

// probeRivals asks the live boots that share a role and ID whether they run. It repeats that while there are any.
func (g *Gossip) probeRivals(ctx context.Context) {
	changes := g.Subscribe()
	defer changes.Close()
	ticks := time.Tick(probeRivalsEvery)
	for {
		if rivals := g.view.rivals(); len(rivals) > 0 {
			g.view.judge(g.BootID(), time.Now(), rivals, g.answering(rivals))
		}
		select {
		case <-ctx.Done():
			return
		case <-changes.C:
		case <-ticks:
		}
	}
}

// rivals returns the live boots of each member that has some at several addresses.
func (v *view) rivals() [][]Member {
	v.mu.Lock()
	defer v.mu.Unlock()
	addresses := make(map[name]string, len(v.boots))
	several := make(map[name][]Member)
	for _, m := range v.boots {
		if !v.present(&m) {
			continue
		}
		if address, ok := addresses[m.name()]; ok && address != m.Address {
			several[m.name()] = nil
		}
		addresses[m.name()] = m.Address
	}
	if len(several) == 0 {
		return nil
	}
	for _, m := range v.boots {
		if all, ok := several[m.name()]; ok && v.present(&m) {
			several[m.name()] = append(all, m)
		}
	}
	return slices.Collect(maps.Values(several))
}

// present reports whether m is alive and may belong to this cluster. Called with mu held.
func (v *view) present(m *Member) bool {
	return m.Alive && !m.Leaving && !foreign(v.cluster, m.cluster)
}

// liveness is what this process knows about a boot after asking it.
type liveness uint8

const (
	ended   liveness = iota // nothing answers
	unsure                  // its machine accepts connections to it, but it is too slow to answer
	running                 // it answered
)

// answering asks boots whether they run. The result has the boot IDs as keys.
func (g *Gossip) answering(rivals [][]Member) map[uint64]liveness {
	boots := slices.Concat(rivals...)
	listeners := make(map[string]int, len(boots))
	for i := range boots {
		listeners[boots[i].GRPCAddress]++
	}
	probed := make(map[uint64]liveness, len(boots))
	var mu sync.Mutex
	var asking errgroup.Group
	asking.SetLimit(maxPings)
	for _, m := range boots {
		asking.Go(func() error {
			found := g.feel(&m, listeners[m.GRPCAddress] == 1)
			mu.Lock()
			defer mu.Unlock()
			probed[m.BootID] = found
			return nil
		})
	}
	_ = asking.Wait() // none returns an error
	return probed
}

// feel asks one boot of a member whether it runs. Another process at the same address does not answer for it. alone says
// that no other boot has its gRPC address.
//
// If the process has ended, its machine refuses connections to that address at once. So an ordinary restart with a new
// address is not delayed by unanswered pings.
func (g *Gossip) feel(m *Member, alone bool) liveness {
	if m.BootID == g.BootID() {
		return running
	}
	silence := ended
	if m.GRPCAddress != "" && alone {
		conn, err := system.DialTimeout(m.GRPCAddress, probeTimeout)
		if errors.Is(err, syscall.ECONNREFUSED) {
			return ended
		}
		if err == nil {
			silence, err = unsure, conn.Close()
		}
		if err != nil {
			g.logger.Debug("gossip: asking whether a process runs", "address", m.GRPCAddress, "error", err)
		}
	}
	for range settlePings {
		if g.ping(m) {
			return running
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

// judge records which boots have ended, and which clashes there are. self is the boot ID of this process.
func (v *view) judge(self uint64, now time.Time, rivals [][]Member, probed map[uint64]liveness) {
	v.mu.Lock()
	defer v.mu.Unlock()
	changed, displaced := false, v.displaced
	for _, boots := range rivals {
		for i := range boots {
			m := &boots[i]
			m.silent = probed[m.BootID] == ended
			named := memberName(m.Role, m.ID, m.BootID)
			if known, ok := v.boots[named]; ok && known.silent != m.silent {
				known.silent, changed = m.silent, true
				v.boots[named] = known
			}
		}
		if v.noteClash(now, boots, probed) {
			changed = true
		}
		if own := slices.IndexFunc(boots, func(m Member) bool { return m.BootID == self }); own >= 0 {
			v.meet(&boots[own], boots, probed)
		}
	}
	if changed || v.displaced != displaced {
		v.notify()
	}
}

// noteClash records a clash if several of these boots of one member ran at the same time. It reports whether
// the clash is new. Called with mu held.
func (v *view) noteClash(now time.Time, boots []Member, probed map[uint64]liveness) bool {
	member := pick(boots)
	if probed[member.BootID] != running {
		return false
	}
	clash := Clash{Role: member.Role, ID: member.ID, Address: member.Address, Seen: now}
	for i := range boots {
		m := &boots[i]
		// A later boot may have ended since. An earlier one that does not answer was replaced by an ordinary restart.
		later := member.before(m) && !m.held.Before(member.held)
		if m.Address == member.Address || probed[m.BootID] != running && !later {
			continue
		}
		clash.Others = append(clash.Others, m.Address)
	}
	if len(clash.Others) == 0 {
		return false
	}
	slices.Sort(clash.Others)
	old, known := v.clashes[member.name()]
	if !known && len(v.clashes) >= maxClashes {
		return false
	}
	v.clashes[member.name()] = clash
	return !known || !slices.Equal(old.Others, clash.Others)
}

// meet logs every other process that runs as the same member as this one, and decides which of them is the copy: a
// process of a cluster that finds another one of that cluster right after its own start. If both have just started, the
// earlier one stays. Called with mu held.
func (v *view) meet(own *Member, boots []Member, probed map[uint64]liveness) {
	for i := range boots {
		m := &boots[i]
		if probed[m.BootID] != running || m.Address == own.Address {
			continue
		}
		if !v.met[m.BootID] && len(v.met) < maxClashes {
			v.met[m.BootID] = true
			v.logger.Warn("gossip: another process runs as this member: stop one of them, or give it an ID and a data directory of its own",
				"role", m.Role.String(), "id", m.ID, "address", own.Address, "other", m.Address)
		}
		// What gossip first tells of the other one may be old, and lack its cluster. So this is repeated.
		young := m.Since.Sub(own.Since) < youngFor
		if young && own.cluster != 0 && m.cluster == own.cluster && (m.before(own) || own.Started.Sub(m.Started).Abs() >= youngFor) {
			v.displaced = m.BootID
		}
	}
}

// Displaced returns the process that runs as the same member as this one and has started before. ok is false if there
// is none.
func (g *Gossip) Displaced() (m Member, ok bool) {
	v := g.view
	v.mu.Lock()
	defer v.mu.Unlock()
	m, ok = v.boots[memberName(g.config.Role, g.config.ID, v.displaced)]
	return m, ok && m.Alive && !m.Leaving && !m.silent
}

// Clashes returns the members as which several processes ran in the last minute, sorted by ID, then by role.
func (g *Gossip) Clashes() []Clash {
	v := g.view
	v.mu.Lock()
	defer v.mu.Unlock()
	maps.DeleteFunc(v.clashes, func(_ name, c Clash) bool { return time.Since(c.Seen) > clashForgets })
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
	for _, m := range v.boots {
		if m.Role == role && m.ID == id && m.GRPCAddress != grpcAddress && v.present(&m) {
			others = append(others, m)
		}
	}
	v.mu.Unlock()
	if len(others) == 0 {
		return Member{}, false
	}
	probed := g.answering([][]Member{others})
	if i := slices.IndexFunc(others, func(m Member) bool { return probed[m.BootID] == running }); i >= 0 {
		return others[i], true
	}
	return Member{}, false
}
