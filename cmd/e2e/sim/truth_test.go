//go:build sim

package sim

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/kringdb/kring/cmd/internal/identity"
	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/gateway/api"
)

// noticeWithin is how long the cluster may take to notice a change: twice --hung-after.
const noticeWithin = 6 * time.Second

// restartedWaits is how long a restarted primary waits for its only other in-sync copy, which may have newer writes.
const restartedWaits = 5 * time.Minute

// claim compares the cluster with what a command has said. wrong describes the difference. An error means that the cluster has not
// answered.
type claim func() (wrong string, err error)

// err returns nil if the claim holds.
func (holds claim) err() error {
	wrong, err := holds()
	return errors.Join(err, errorOf(wrong))
}

func errorOf(wrong string) error {
	if wrong == "" {
		return nil
	}
	return errors.New(wrong)
}

// ofDocument returns a claim about a document of the REST API.
func ofDocument[T any](c *cluster, path string, evaluate func(*T) (found any, wrong bool)) claim {
	return func() (string, error) {
		if _, err := c.node(""); err != nil { // without a leader, a gateway answers from its cached ring
			return "", err
		}
		document, err := get[T](c, path)
		if err != nil {
			return "", err
		}
		if found, wrong := evaluate(document); wrong {
			return fmt.Sprintf("%+v", found), nil
		}
		return "", nil
	}
}

// verify checks a claim at once. A cached ring may be older only until the gateways have noticed a fault of theirs or of a coordinator.
func (c *cluster) verify(what string, holds claim) {
	var wrong string
	c.await("an answer about "+what, func() (err error) {
		if wrong, err = holds(); err == nil && slices.ContainsFunc(c.of(identity.Coordinator, identity.Gateway), func(s *server) bool {
			return !s.calmFor(noticeWithin)
		}) {
			return errorOf(wrong)
		}
		return err
	})
	c.check(truth, wrong == "", "%s%s is untrue: %s", c.prefix, what, wrong)
}

// achieve repeats a command until it has had its effect. If it exits with 0, the claim must hold.
func (c *cluster) achieve(args []string, holds claim) {
	line := "kring " + strings.Join(args, " ")
	c.await(line+" succeeds", func() error {
		r := c.kring(args...)
		if r.err() == nil {
			c.verify("the exit code 0 of "+line, holds)
		} else if wrong, err := holds(); wrong != "" || err != nil {
			return r.err()
		}
		return nil
	})
}

// promise is achieve for a setting, which must last until the next command changes it.
func (c *cluster) promise(setting string, args []string, holds claim) {
	c.achieve(args, holds)
	c.claims[setting] = holds
}

// promise is a state that a command has confirmed. The zero value means that a command is changing it.
type promise struct {
	holds bool
	since time.Time
}

// observer compares the views of a cluster with the truth, every second.
type observer struct {
	*cluster
	clients     map[*server]*rest.Client
	leader      *server
	leaderSince time.Time
	mourned     map[*server]time.Time // the deaths whose event has been checked
	stuck       map[uint64]time.Time  // the time since when each operation has waited with a remaining time
	stands      map[uint64]standing
	epochs      epochs
	lastMap     api.Ring
}

func (c *cluster) observe() {
	o := &observer{cluster: c, clients: map[*server]*rest.Client{}, mourned: map[*server]time.Time{}, stuck: map[uint64]time.Time{},
		stands: map[uint64]standing{}}
	c.beside(func() {
		for {
			c.sleep(time.Second)
			o.look()
		}
	})
}

// view is what one gateway says.
type view struct {
	members    api.Members
	cluster    api.Cluster
	ring       api.Ring
	operations api.Operations
}

func (o *observer) look() {
	gateway := pick(o.world, slices.DeleteFunc(o.of(identity.Gateway), func(s *server) bool { return !s.calmFor(0) })...)
	if gateway == nil {
		return
	}
	if o.clients[gateway] == nil {
		o.clients[gateway] = need(rest.New([]string{"http://" + gateway.address(httpPort)}))
	}
	client, asked := o.clients[gateway], time.Now()
	v, err := ask(o.world, func(ctx context.Context) (*view, error) {
		v := new(view)
		return v, errors.Join(client.JSON(ctx, api.RingPath, nil, &v.ring), client.JSON(ctx, api.MembersPath, nil, &v.members),
			client.JSON(ctx, api.ClusterPath, nil, &v.cluster), client.JSON(ctx, api.OperationsPath, nil, &v.operations))
	})
	o.checkAlarms(&v.cluster)
	o.epochs.note(o.cluster, &v.ring)
	o.check(truth, v.ring.TableVersion != o.lastMap.TableVersion || slices.Equal(v.ring.Members, o.lastMap.Members) || o.setBack,
		"two partition maps of version %d have different members: %v and %v", v.ring.TableVersion, v.ring.Members, o.lastMap.Members)
	o.lastMap = v.ring
	var leader *server
	if i := slices.IndexFunc(v.members.Coordinators, func(c api.Coordinator) bool { return c.Leader }); i >= 0 && err == nil {
		leader = o.server(v.members.Coordinators[i].ID)
	}
	if leader != o.leader {
		o.leader, o.leaderSince = leader, time.Now()
	}
	if leader == nil {
		return
	}
	o.checkOperations(v)
	if slices.ContainsFunc(v.cluster.Waits, func(w api.Wait) bool { return strings.Contains(w.Remedy, "after 5 minutes") }) {
		o.announcedWait = restartedWaits
		o.history.stalled.Store(time.Now().UnixNano())
	}
	// The leader measures silence from the start of its term, and needs the other coordinators for a decision.
	within := noticeWithin + time.Since(asked)
	calm := slices.DeleteFunc(o.of(identity.Coordinator), func(s *server) bool { return !s.calmFor(within) })
	if !gateway.calmFor(within) || !leader.calmFor(within) || time.Since(o.leaderSince) < within || 2*len(calm) <= len(v.members.Coordinators) {
		return
	}
	o.checkNodes(v, client, within)
	o.checkHealth(v, gateway, noticeWithin+time.Since(asked))
}

func (o *observer) checkNodes(v *view, client *rest.Client, within time.Duration) {
	dead := 0
	for i := range v.members.Nodes {
		n := &v.members.Nodes[i]
		switch s := o.server(n.Node); {
		case s == nil:
		case s.deadFor(within):
			dead++
			o.check(truth, n.Label == "down", "%s has been dead for %v, and is %q", s, time.Since(s.since), n.Label)
			o.checkEvent(s, client)
		case s.calmFor(within):
			o.check(truth, n.Label != "down" && n.Label != "suspect", "%s runs without a fault, and is %q", s, n.Label)
		}
	}
	count := v.cluster.Nodes
	o.check(truth, count.Total != len(v.members.Nodes) || count.Up <= count.Total-dead, "%d of %d nodes count as up, and %d are dead",
		count.Up, count.Total, dead)
}

// checkEvent checks that the last event about a dead node says so.
func (o *observer) checkEvent(s *server, client *rest.Client) {
	died := s.since
	if o.eventsLost || o.mourned[s].Equal(died) {
		return
	}
	events, err := ask(o.world, func(ctx context.Context) (*api.Events, error) { return client.Events(ctx, 0) })
	if err != nil || events.Lost || !s.since.Equal(died) {
		return
	}
	o.mourned[s] = died
	last := "none"
	for _, e := range events.Events {
		shared := e.Node == "" && e.Type == "node_down" // many nodes that fail together have one event
		if shared || e.Node == s.id && (e.Type == "node_up" || e.Type == "node_down") {
			last = e.Type
		}
	}
	o.check(truth, last == "node_down", "%s has been dead for %v, and its last event is %s", s, time.Since(died), last)
}

func (o *observer) checkHealth(v *view, gateway *server, within time.Duration) {
	dead := func(r api.Replica) bool { return o.server(r.Node) != nil && o.server(r.Node).deadFor(within) }
	offline := 0
	for i := range v.ring.Partitions {
		p := &v.ring.Partitions[i]
		if !slices.ContainsFunc(p.InSync, func(r api.Replica) bool { return !dead(r) }) {
			offline++
		}
		o.check(truth, v.cluster.TableVersion != v.ring.TableVersion || v.cluster.Health != api.HealthHealthy || !slices.ContainsFunc(p.InSync, dead),
			"the cluster is healthy, and partition %d has a dead in-sync copy: %v", p.ID, p.InSync)
	}
	if v.cluster.TableVersion == v.ring.TableVersion && offline > 0 {
		o.check(truth, v.cluster.Health == api.HealthPartial, "the cluster is %s, and %d partitions have no live copy", v.cluster.Health, offline)
	}
	before, asked := o.readOnly, time.Now()
	status := o.writable(gateway)
	within += time.Since(asked) // a fault may have begun before the answer
	allCalm := !slices.ContainsFunc(o.servers, func(s *server) bool { return !s.calmFor(within) })
	switch {
	case status == 0 || before != o.readOnly || before.since.IsZero():
	case before.holds:
		o.check(truth, status != http.StatusOK, "/writablez returns 200 at a cluster that must take no writes")
	case offline == len(v.ring.Partitions):
		o.check(truth, status != http.StatusOK, "/writablez returns 200 at a cluster without a live copy")
	case allCalm && time.Since(before.since) > within && v.cluster.Health == api.HealthHealthy:
		o.check(truth, status == http.StatusOK, "/writablez returns %d at a healthy cluster", status)
	}
}

// writable returns the status of /writablez; 0: the gateway has not answered.
func (c *cluster) writable(gateway *server) int {
	status, err := ask(c.world, func(ctx context.Context) (int, error) {
		answer, err := fetch(ctx, gateway.address(httpPort), "/writablez")
		if err != nil {
			return 0, err
		}
		return answer.StatusCode, answer.Body.Close()
	})
	if err != nil {
		return 0
	}
	return status
}

// standing is the rest of an operation, and since when that has not changed without a stated reason.
type standing struct {
	copies int
	bytes  uint64
	since  time.Time
}

// checkOperations checks that an operation which stands still names what it waits for, and then promises no remaining time.
func (o *observer) checkOperations(v *view) {
	const standsFor = time.Minute // longer than any fault, and than a copy at the lowest limit
	// An operation may wait for its turn while the moves of others use the allowed transfers.
	anyMoves := slices.ContainsFunc(v.operations.Operations, func(op api.Operation) bool {
		return op.Progress != nil && op.Progress.CopiesMoving > 0
	})
	for i := range v.operations.Operations {
		op := &v.operations.Operations[i]
		if p, before := op.Progress, o.stands[op.ID]; p != nil && (before.since.IsZero() || op.Message != "" ||
			p.CopiesMoving == 0 && anyMoves || p.CopiesLeft != before.copies || p.BytesLeft < before.bytes) {
			o.stands[op.ID] = standing{p.CopiesLeft, p.BytesLeft, time.Now()}
		} else if p != nil && p.CopiesMoving > 0 {
			o.check(progress, time.Since(before.since) < standsFor, "%s %s has stood at %+v for %v, and does not say why",
				op.Kind, op.Node, *p, standsFor)
		}
		if op.Progress == nil || op.Progress.EtaMillis == 0 || op.Progress.CopiesMoving > 0 || !strings.HasPrefix(op.Message, "waits") {
			delete(o.stuck, op.ID)
			continue
		}
		if o.stuck[op.ID].IsZero() {
			o.stuck[op.ID] = time.Now()
		}
		o.check(truth, time.Since(o.stuck[op.ID]) < 2*time.Second, "%s %s %q, and promises %d ms", op.Kind, op.Node, op.Message, op.Progress.EtaMillis)
	}
}

// checkClash lets a twin run beside a node. While the node is the member, a clash must name its address first.
func (c *cluster) checkClash(s, twin *server) {
	began := time.Now()
	c.sleep(noticeWithin)
	n, nodeErr := c.node(s.id)
	status, err := ask(c.world, c.rest.Cluster)
	disturbed := func(other *server) bool { return !other.calmFor(time.Since(began)) }
	if err != nil || nodeErr != nil || n == nil || n.Address != s.address(grpcPort) || s.troubles > 1 || s.calmSince.After(began) ||
		slices.ContainsFunc(c.of(identity.Coordinator), disturbed) {
		return
	}
	for _, clash := range status.Clashes {
		c.check(truth, clash.Member != "node "+s.id || clash.Address == s.address(gossipPort),
			"%s runs at %s, and an empty twin at %s, but the clash is %+v", s, s.ip, twin.ip, clash)
	}
}
