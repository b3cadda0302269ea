package gossip

import (
	"sync"
	"time"
)

// A process without a cluster keeps to the first cluster whose coordinator answers it. That happens at every start of a
// gateway. But an address in Config.Join may have passed to another cluster with the same name. So such a process gets
// only the coordinators of the cluster that has the most of these addresses.

// majorityWait is how long a process without a cluster waits for addresses that neither answer nor refuse. It waits only
// while they could change the result.
const majorityWait = 2 * time.Second

// joinCalls notes the contacts with the addresses in Config.Join.
type joinCalls struct {
	until time.Time // after it, unfinished contacts no longer count

	mu       sync.Mutex
	resolved map[string][]string // by address in Config.Join
	finished map[string]bool     // the first contact has ended
	warned   bool
}

func newJoinCalls() *joinCalls {
	return &joinCalls{until: time.Now().Add(majorityWait), resolved: map[string][]string{}, finished: map[string]bool{}}
}

func (j *joinCalls) resolve(address string, found []string) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.resolved[address] = found
}

func (j *joinCalls) finish(address string) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.finished[address] = true
}

// candidates returns the members whose coordinators this process may ask. It returns false while it is open which
// cluster those are.
func (g *Gossip) candidates() ([]Member, bool) {
	if members, ok := g.view.membersWithoutChoice(); ok {
		return members, true
	}
	j := g.calls
	j.mu.Lock()
	defer j.mu.Unlock()
	addresses, pending := map[string]bool{}, 0
	for _, address := range g.otherJoins() {
		for _, ip := range j.resolved[address] {
			addresses[ip] = true
		}
		if !j.finished[address] && time.Now().Before(j.until) {
			pending++
		}
	}
	cluster, margin := majority(g.view.clustersAt(addresses))
	switch {
	case pending > 0 && margin <= pending:
		return nil, false
	case cluster != 0 && margin == 0:
		if !j.warned {
			j.warned = true
			g.logger.Error("gossip: the addresses in --join belong to several clusters with the same name, and this member joins none: "+
				"correct --join, and give each cluster a --cluster-name of its own", "join", g.otherJoins())
		}
		return nil, false
	}
	return g.view.membersOf(cluster), true
}

// majority returns a cluster with the most addresses, and how many more it has than the next one. Without any, it returns 0.
func majority(addresses map[uint64]int) (cluster uint64, margin int) {
	most, next := 0, 0
	for digest, n := range addresses {
		if next = max(next, min(most, n)); n > most {
			cluster, most = digest, n
		}
	}
	return cluster, most - next
}

// clustersAt counts the live members at these addresses by cluster. It omits those that publish no cluster.
func (v *view) clustersAt(addresses map[string]bool) map[uint64]int {
	v.mu.Lock()
	defer v.mu.Unlock()
	newest := map[string]Member{} // only the newest boot at an address can run
	for _, m := range v.boots {
		if old, ok := newest[m.Address]; m.Alive && addresses[m.Address] && (!ok || old.before(&m)) {
			newest[m.Address] = m
		}
	}
	counts := map[uint64]int{}
	for _, m := range newest {
		if m.cluster != 0 {
			counts[m.cluster]++
		}
	}
	return counts
}

// membersWithoutChoice returns the members if there is nothing to choose: this process has a cluster, or no member publishes one.
func (v *view) membersWithoutChoice() (members []Member, ok bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, m := range v.boots {
		if v.cluster == 0 && m.cluster != 0 {
			return nil, false
		}
	}
	return collapse(v.boots, v.cluster), true
}

// membersOf returns the members as a process of this cluster sees them.
func (v *view) membersOf(cluster uint64) []Member {
	v.mu.Lock()
	defer v.mu.Unlock()
	return collapse(v.boots, cluster)
}
