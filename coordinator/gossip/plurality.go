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

// pluralityWait is how long a process without a cluster waits, after the first answer, for addresses that neither answer nor
// refuse. It waits only while they could change the result.
const pluralityWait = 2 * time.Second

// joinAnswers holds the answers from the addresses in Config.Join.
type joinAnswers struct {
	mu      sync.Mutex
	until   time.Time                    // after it, unfinished questions no longer count; zero: no answer yet
	answers map[string]map[string]answer // by address in Config.Join, then by IP:PORT; set once the first question has ended
	warned  bool
}

// set stores the newest answers from the IP addresses of one address in Config.Join. If there are none, the
// earlier ones stay.
func (j *joinAnswers) set(address string, answers map[string]answer) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if len(answers) > 0 || j.answers[address] == nil {
		j.answers[address] = answers
	}
	if len(answers) > 0 && j.until.IsZero() {
		j.until = time.Now().Add(pluralityWait)
	}
}

// askJoins asks the addresses in Config.Join again and again, until this process has a cluster or ctx ends.
func (g *Gossip) askJoins(ctx context.Context) {
	var asking sync.WaitGroup
	for _, address := range g.otherJoins() {
		asking.Go(func() {
			retry := backoff.Backoff{Base: joinBackoffFirst, Max: askBackoffLast}
			for g.ClusterID() == "" {
				g.joinAnswers.set(address, g.askAll(ctx, address))
				if !backoff.Pause(ctx, retry.Exact()) {
					return
				}
			}
		})
	}
	asking.Wait()
}

// askAll asks all IP addresses of an address in Config.Join. If this process does not know an answering member's cluster
// yet, it joins there: Run calls addresses only rarely while any other member is alive.
func (g *Gossip) askAll(ctx context.Context, address string) map[string]answer {
	found, err := g.config.lookup(ctx, address)
	if err != nil {
		return nil // call logs it
	}
	var mu sync.Mutex
	var asking sync.WaitGroup
	answers := map[string]answer{}
	for _, ip := range found[:min(len(found), maxCalls)] {
		asking.Go(func() {
			a, err := g.ask(ip)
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

// chosen returns the cluster that Config.Join names, and the coordinators without a cluster that its members know. It
// returns false while that is open.
func (g *Gossip) chosen() (choice answer, ok bool) {
	j := &g.joinAnswers
	j.mu.Lock()
	defer j.mu.Unlock()
	all, pending := map[string]answer{}, 0
	for _, address := range g.otherJoins() {
		answers, finished := j.answers[address]
		maps.Copy(all, answers)
		if !finished && time.Now().Before(j.until) {
			pending++
		}
	}
	counts := map[uint64]int{}
	for _, a := range all {
		if a.cluster != 0 {
			counts[a.cluster]++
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
				"correct --join, and give each cluster a --cluster-name of its own", "join", g.otherJoins())
		}
		return choice, false
	}
	choice = answer{cluster: cluster, forming: map[uint64]bool{}}
	for _, a := range all {
		if a.cluster == cluster {
			maps.Copy(choice.forming, a.forming)
		}
	}
	return choice, true
}

// candidates returns the members whose coordinators this process may ask. It returns false while it is open which
// cluster those are.
func (g *Gossip) candidates() ([]Member, bool) {
	if g.ClusterID() != "" || len(g.otherJoins()) == 0 {
		return g.Members(), true
	}
	choice, ok := g.chosen()
	if !ok {
		return nil, false
	}
	return g.view.coordinatorsOf(choice), true
}

// Invited reports whether a coordinator without a cluster may follow the leader of this cluster. Config.Join must name
// the cluster, or no other address.
func (g *Gossip) Invited(clusterID string) bool {
	if len(g.otherJoins()) == 0 {
		return true
	}
	digest := clusterDigest(clusterID)
	choice, ok := g.chosen()
	if !ok || choice.cluster != 0 {
		return ok && choice.cluster == digest
	}
	// The cluster has got its ID since the last answer.
	return slices.ContainsFunc(g.view.coordinatorsOf(choice), func(m Member) bool { return m.cluster == digest })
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
func (v *view) coordinatorsOf(a answer) []Member {
	v.mu.Lock()
	defer v.mu.Unlock()
	boots := map[string]Member{}
	for key, m := range v.boots {
		if m.Role == RoleCoordinator && (m.cluster != 0 && m.cluster == a.cluster || a.forming[m.BootID]) {
			boots[key] = m
		}
	}
	return collapse(boots, a.cluster)
}
