package gossip

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/kringdb/kring/internal/backoff"
)

// A process without a cluster keeps to the first cluster whose coordinator answers it. That happens at every start of a
// gateway. But other clusters may have the same name: their members may call this process, and one of them may have taken
// over an address in Config.Join. So such a process gets only the coordinators of the cluster that answers at the most of
// these addresses. Until one has answered, it gets none.

// pluralityTimeout is how long a process without a cluster waits, after the first answer, for addresses that neither answer nor
// refuse. It waits only while they could change the result.
const pluralityTimeout = 2 * time.Second

// joinReplies holds the answers from the addresses in Config.Join.
type joinReplies struct {
	mu       sync.Mutex
	deadline time.Time // when unfinished queries stop counting; zero: no answer yet
	// Keyed by address in Config.Join, then by IP:PORT; set once the first query has ended.
	replies map[string]map[string]clusterReply
	warned  bool
}

// set stores the newest answers from the IP addresses of one address in Config.Join. If there are none, the
// earlier ones stay.
func (j *joinReplies) set(address string, answers map[string]clusterReply) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if len(answers) > 0 || j.replies[address] == nil {
		j.replies[address] = answers
	}
	if len(answers) > 0 && j.deadline.IsZero() {
		j.deadline = time.Now().Add(pluralityTimeout)
	}
}

// pollJoinAddresses asks the addresses in Config.Join again and again, until this process has a cluster or ctx ends.
func (g *Gossip) pollJoinAddresses(ctx context.Context) {
	var asking sync.WaitGroup
	for _, address := range g.otherJoinAddresses() {
		asking.Go(func() {
			retry := backoff.Backoff{Base: minJoinBackoff, Max: maxQueryBackoff}
			for g.ClusterID() == "" {
				g.joinReplies.set(address, g.queryAllIPs(ctx, address))
				if !backoff.Sleep(ctx, retry.NextWithoutJitter()) {
					return
				}
			}
		})
	}
	asking.Wait()
}

// queryAllIPs asks all IP addresses of an address in Config.Join. If this process does not know an answering member's cluster
// yet, it joins there: Run calls addresses only rarely while any other member is alive.
func (g *Gossip) queryAllIPs(ctx context.Context, address string) map[string]clusterReply {
	found, err := g.config.lookup(ctx, address)
	if err != nil {
		return nil // resolveAndJoin logs it
	}
	var mu sync.Mutex
	var asking sync.WaitGroup
	answers := map[string]clusterReply{}
	for _, ip := range found[:min(len(found), maxConcurrentJoins)] {
		asking.Go(func() {
			a, err := g.queryCluster(ip)
			if err != nil {
				if !errors.Is(err, errSelf) {
					g.logger.Debug("gossip: no answer", "address", ip, "error", err)
				}
				return
			}
			if len(g.view.coordinatorsOf(a)) == 0 && ctx.Err() == nil {
				g.join(ip)
			}
			mu.Lock()
			defer mu.Unlock()
			answers[ip] = a
		})
	}
	asking.Wait()
	return answers
}

// chosenCluster returns the cluster that Config.Join names, and the coordinators without a cluster that its members know. It
// returns false while that is open.
func (g *Gossip) chosenCluster() (choice clusterReply, ok bool) {
	j := &g.joinReplies
	j.mu.Lock()
	defer j.mu.Unlock()
	all, pending := map[string]clusterReply{}, 0
	for _, address := range g.otherJoinAddresses() {
		answers, finished := j.replies[address]
		maps.Copy(all, answers)
		if !finished && time.Now().Before(j.deadline) {
			pending++
		}
	}
	counts := map[uint64]int{}
	for _, a := range all {
		if a.clusterDigest != 0 {
			counts[a.clusterDigest]++
		}
	}
	cluster, margin := plurality(counts)
	switch {
	case len(all) == 0, cluster != 0 && pending > 0 && margin <= pending:
		return choice, false
	case cluster != 0 && margin == 0:
		if !j.warned {
			j.warned = true
			g.logger.Error("gossip: the addresses in --join belong to several clusters with the same name, and this member joins none: "+
				"correct --join, and give each cluster a --cluster-name of its own", "join", g.otherJoinAddresses())
		}
		return choice, false
	}
	choice = clusterReply{clusterDigest: cluster, freshCoordinators: map[uint64]bool{}}
	for _, a := range all {
		if a.clusterDigest == cluster {
			maps.Copy(choice.freshCoordinators, a.freshCoordinators)
		}
	}
	return choice, true
}

// seedCandidates returns the members whose coordinators this process may ask. It returns false while it is open which
// cluster those are.
func (g *Gossip) seedCandidates() ([]Member, bool) {
	if g.ClusterID() != "" || len(g.otherJoinAddresses()) == 0 {
		return g.Members(), true
	}
	choice, ok := g.chosenCluster()
	if !ok {
		return nil, false
	}
	return g.view.coordinatorsOf(choice), true
}

// Invited reports whether a coordinator without a cluster may follow the leader of this cluster. Config.Join must name
// the cluster, or no other address.
func (g *Gossip) Invited(clusterID string) bool {
	if len(g.otherJoinAddresses()) == 0 {
		return true
	}
	digest := clusterDigest(clusterID)
	choice, ok := g.chosenCluster()
	if !ok || choice.clusterDigest != 0 {
		return ok && choice.clusterDigest == digest
	}
	// The cluster has got its ID since the last answer.
	return slices.ContainsFunc(g.view.coordinatorsOf(choice), func(m Member) bool { return m.clusterDigest == digest })
}

// plurality returns the cluster with the highest count, and its lead over the next one. Without any, it returns 0.
func plurality(counts map[uint64]int) (cluster uint64, margin int) {
	most, next := 0, 0
	for digest, n := range counts {
		next = max(next, min(most, n))
		if n > most {
			cluster, most = digest, n
		}
	}
	return cluster, most - next
}

// coordinatorsOf returns the coordinators that belong to an answer.
func (v *view) coordinatorsOf(a clusterReply) []Member {
	v.mu.Lock()
	defer v.mu.Unlock()
	boots := map[string]Member{}
	for key, m := range v.instances {
		if m.Role == RoleCoordinator && (m.clusterDigest != 0 && m.clusterDigest == a.clusterDigest || a.freshCoordinators[m.BootID]) {
			boots[key] = m
		}
	}
	return membersFromInstances(boots, a.clusterDigest)
}
