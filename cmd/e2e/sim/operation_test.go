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
	"github.com/kringdb/kring/internal/movecost"
)

const maxNodes = 9

// nodeOperations follow docs/operations.md. One operator runs them, one after the other, but waits for only half of them.
func nodeOperations() acts {
	return acts{"operation", operating(map[string]act{
		"join": join, "drain": drain, "remove": remove, "remove-dead": removeDead, "replace": replace, "weight": weight, "zone": zone,
		"replicas": setReplicas, "groups": groups, "sideline": sideline,
	})}
}

// settingOperations are those of a second operator.
func settingOperations() acts {
	return acts{"operation", operating(map[string]act{
		"limits": limits, "pause-moves": pauseMoves, "primaries": primaries, "default-ttl": defaultTTL, "token": token, "read-only": readOnly,
	})}
}

// operating makes the operators keep still during a recovery of the coordinators.
func operating(all map[string]act) map[string]act {
	for name, do := range all {
		all[name] = func(c *cluster, begun func()) {
			if !c.recovering {
				c.operators++
				do(c, begun)
				c.operators--
			}
		}
	}
	return all
}

// holders returns the nodes that may have copies.
func (c *cluster) holders() []*server {
	return slices.DeleteFunc(c.of(identity.Node), func(s *server) bool { return s.drains || s.arrives || s.emptied })
}

func (c *cluster) draining() []*server {
	return slices.DeleteFunc(c.of(identity.Node), func(s *server) bool { return !s.drains })
}

// spare returns a node that the cluster can do without; nil: none.
func (c *cluster) spare() *server {
	if len(c.holders()) <= max(c.replicas, 2) {
		return nil
	}
	return pick(c.world, c.holders()...)
}

// ofNode returns a claim about a node.
func (c *cluster) ofNode(s *server, wrong func(*api.Node) bool) claim {
	return func() (string, error) {
		n, err := c.node(s.id)
		switch {
		case err != nil || s.leaves:
			return "", err
		case n == nil:
			return s.id + " is no member", nil
		case wrong(n):
			return fmt.Sprintf("%+v, with %d copies", n.Member, n.Copies), nil
		}
		return "", nil
	}
}

// admit starts a new node. Commands may name it once it is a member.
func (c *cluster) admit(s *server) {
	s.arrives = true
	s.start()
	c.later = append(c.later, c.beside(func() {
		c.await(s.id+" joins", c.ofNode(s, func(*api.Node) bool { return false }).err)
		s.arrives = false
	}))
}

// growTo adds nodes until so many may have copies.
func (c *cluster) growTo(nodes int) {
	for len(c.holders()) < nodes {
		c.causes++
		c.admit(c.add(identity.Node))
		c.heal()
	}
}

func join(c *cluster, begun func()) {
	if len(c.of(identity.Node)) < maxNodes-1 {
		begun()
		for range pick(c.world, 1, 1, 2) {
			c.admit(c.add(identity.Node))
		}
	}
}

func drain(c *cluster, begun func()) {
	s := c.spare()
	if s == nil {
		return
	}
	begun()
	s.drains = true
	if c.chance(50) {
		c.achieve(words("drain %s --wait", s.id), c.ofNode(s, func(n *api.Node) bool { return n.Copies > 0 }))
	} else {
		c.achieve(words("drain %s", s.id), c.ofNode(s, func(n *api.Node) bool { return n.State == "up" }))
		if c.chance(50) {
			c.cancelDrain(s)
		}
	}
	c.later = append(c.later, func() { c.undrain(s) })
}

// cancelDrain tries once. The drain may end first.
func (c *cluster) cancelDrain(s *server) {
	all, err := ask(c.world, c.rest.Operations)
	if !c.answered("the operations", err) {
		return
	}
	for i := range all.Operations {
		op := &all.Operations[i]
		if op.Kind != "drain" || op.Node != s.id || op.Ended != nil {
			continue
		}
		c.causes++
		if c.answered("a canceled drain", c.kring(words("operation cancel %d", op.ID)...).err()) {
			c.verify("the exit code 0 of the cancel", c.ofNode(s, func(n *api.Node) bool { return n.State == "draining" }))
		}
	}
}

func (c *cluster) undrain(s *server) {
	c.causes++
	c.achieve(words("undrain %s", s.id), c.ofNode(s, func(n *api.Node) bool { return n.State == "draining" }))
	s.drains = false
}

// dismiss runs a command that removes a node, and turns its machine off when it has left.
func (c *cluster) dismiss(s *server, args []string, wait bool) {
	s.leaves = true
	gone := func() (string, error) {
		n, err := c.node(s.id)
		if n != nil {
			return s.id + " is a member", nil
		}
		return "", err
	}
	if wait {
		c.achieve(append(args, "--wait"), gone)
		c.retire(s)
		return
	}
	c.insist(args, "has not ended", "already", "no node", "no member")
	c.later = append(c.later, func() {
		c.await(s.id+" leaves", claim(gone).err)
		c.retire(s)
	})
}

func remove(c *cluster, begun func()) {
	if s := c.spare(); s != nil {
		begun()
		c.dismiss(s, words("remove %s --yes", s.id), c.chance(50))
	}
}

func removeDead(c *cluster, begun func()) {
	if s := c.spare(); s != nil && !s.busy && c.mayLoseData() {
		begun()
		c.fragile, s.busy = true, true
		s.cutPower()
		c.cancelReplacementBy(s)
		c.dismiss(s, words("remove %s --yes", s.id), true)
		s.busy = false
	}
}

// cancelReplacementBy follows the advice of a replacement whose new node is dead. The old node is then removed without a successor.
func (c *cluster) cancelReplacementBy(s *server) {
	old := ""
	c.await("no replacement needs "+s.id, func() error {
		all, err := ask(c.world, c.rest.Operations)
		if err != nil {
			return err
		}
		for i := range all.Operations {
			if op := &all.Operations[i]; op.Kind == "replace" && op.By == s.id && op.Ended == nil {
				old = op.Node
				return c.kring(words("operation cancel %d", op.ID)...).err()
			}
		}
		return nil
	})
	if old != "" {
		c.causes += 2
		c.achieve(words("remove %s --yes", old), ofDocument(c, api.MembersPath, func(d *api.Members) (any, bool) {
			return d.Nodes, slices.ContainsFunc(d.Nodes, func(n api.Node) bool { return n.Node == old && n.State != "draining" })
		}))
	}
}

func replace(c *cluster, begun func()) {
	s := pick(c.world, c.holders()...)
	if len(c.holders()) < c.replicas || len(c.servers) > 2*maxNodes {
		return
	}
	begun()
	c.replace(s)
}

func (c *cluster) replace(s *server) {
	next := c.add(identity.Node)
	next.zone, next.arrives, next.busy = s.zone, true, true
	c.dismiss(s, words("replace %s %s --yes", s.id, next.id), false)
	next.busy = false
	c.admit(next)
}

func weight(c *cluster, begun func()) {
	if s, to := pick(c.world, c.holders()...), pick[uint32](c.world, 25, 50, 100, 150, 300); s != nil {
		begun()
		c.promise("the weight of "+s.id, words("weight %s %d", s.id, to), c.ofNode(s, func(n *api.Node) bool { return n.Weight != to }))
	}
}

func zone(c *cluster, begun func()) {
	if s, to := pick(c.world, c.holders()...), zoneName(c.random.IntN(3)); s != nil {
		begun()
		c.promise("the zone of "+s.id, words("zone %s %s", s.id, to), c.ofNode(s, func(n *api.Node) bool { return n.Zone != to }))
	}
}

func (c *cluster) ofSettings(wrong func(api.Settings) bool) claim {
	return ofDocument(c, api.ClusterPath, func(d *api.Cluster) (any, bool) { return d.Settings, wrong(d.Settings) })
}

func setReplicas(c *cluster, begun func()) {
	to := 5 - c.replicas // 2 and 3 take turns
	if len(c.holders()) < to {
		return
	}
	begun()
	c.replicas = 3
	c.promise("the number of copies", words("replicas %d --min-insync %d --yes", to, c.shape.MinInSync),
		c.ofSettings(func(s api.Settings) bool { return int(s.Replicas) != to }))
	c.replicas = to
}

func groups(c *cluster, begun func()) {
	begun()
	args, size := words("groups --none"), uint32(0)
	if c.chance(60) {
		args, size = words("groups 3"), 3
	}
	c.promise("the size of groups", args, c.ofSettings(func(s api.Settings) bool { return s.GroupSize != size }))
}

func sideline(c *cluster, begun func()) {
	s := pick(c.world, c.holders()...)
	if s == nil {
		return
	}
	begun()
	c.kring("sideline", s.id) // the cluster may refuse: it sidelines only a minority
	c.last()
	c.insist(words("sideline %s --end", s.id))
}

func limits(c *cluster, begun func()) {
	begun()
	c.limit(pick[uint64](c.world, 250<<10, 1<<20, 64<<20), pick[uint32](c.world, 1, 2, 8))
}

func (c *cluster) limit(rate uint64, moves uint32) {
	c.snapshotTakes = time.Second * movecost.OverheadBytes / time.Duration(rate)
	c.promise("the limits", words("rebalance limits --node-rate %dKiB --transfers-per-node %d", rate>>10, moves),
		ofDocument(c, api.RebalancePath, func(d *api.Rebalance) (any, bool) {
			return d.Settings, d.Settings.NodeBytesPerSecond != rate || d.Settings.TransfersPerNode != moves
		}))
}

func pauseMoves(c *cluster, begun func()) {
	begun()
	paused := func(is bool) claim {
		return ofDocument(c, api.RebalancePath, func(d *api.Rebalance) (any, bool) { return d.Settings, d.Settings.Paused != is })
	}
	c.achieve(words("rebalance pause"), paused(true))
	c.last()
	c.achieve(words("rebalance resume"), paused(false))
}

func primaries(c *cluster, begun func()) {
	if c.shape.Zones > 0 {
		begun()
		c.kring("primaries", pick(c.world, "--anywhere", zoneName(c.random.IntN(c.shape.Zones)))) // it refuses a zone without nodes
	}
}

// defaultTTL sets a rule for keys that no client has, and removes it the next time.
func defaultTTL(c *cluster, begun func()) {
	begun()
	args := words("default-ttl set unused/ 1h")
	if c.hasTTL {
		args = words("default-ttl remove unused/")
	}
	c.hasTTL = !c.hasTTL
	want := c.hasTTL
	c.promise("the default TTL", args, ofDocument(c, api.DefaultTTLsPath, func(d *api.DefaultTTLs) (any, bool) {
		return d.Rules, len(d.Rules) > 0 != want
	}))
}

// token creates a token and revokes it. From then on, no gateway that reaches the coordinators accepts it.
func token(c *cluster, begun func()) {
	begun()
	name := fmt.Sprint("app-", c.random.Uint32())
	created := c.kring("token", "create", name, "--read", "ledger/")
	i := strings.Index(created.output, "kring_")
	if created.err() != nil || !c.check(truth, i >= 0, "kring token create prints no secret: %s", created.output) {
		return
	}
	secret := strings.Fields(created.output[i:])[0]
	c.sleep(c.between(0, 2*time.Second))
	c.insist(words("token revoke %s", name), "no token")
	c.claims["the last revoked token"] = func() (string, error) {
		client := need(rest.NewWithOptions(c.gateways()[:1], rest.Options{Token: secret}))
		defer client.Close()
		_, err := ask(c.world, func(ctx context.Context) (any, error) { return client.Cluster(ctx) })
		if p := new(rest.Problem); errors.As(err, &p) && p.Status == http.StatusUnauthorized {
			return "", nil
		}
		return name + " is accepted", err
	}
}

func readOnly(c *cluster, begun func()) {
	begun()
	c.close()
	c.sleep(c.between(0, 2*time.Second))
	c.readOnly = promise{}
	c.insist(words("readonly off"))
	c.readOnly = promise{since: time.Now()}
}

// close makes the cluster read-only.
func (c *cluster) close() {
	c.readOnly = promise{}
	c.insist(words("readonly on"))
	c.readOnly = promise{since: time.Now(), holds: true}
	_, err := ask(c.world, func(ctx context.Context) (rest.KeyResult, error) {
		return c.rest.Put(ctx, []byte(fmt.Sprint("refused/", c.random.Uint32())), nil, rest.PutOptions{})
	})
	c.check(truth, err != nil, "the cluster takes a write after kring readonly on")
}
