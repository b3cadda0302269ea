//go:build sim

package sim

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/kringdb/kring/cmd/internal/identity"
	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/clusterlevel"
	"github.com/kringdb/kring/ring/access"
)

// All clusters have this name, and the same IDs of members.
const clusterName = "kring"

// shape is how a cluster begins.
type shape struct {
	Coordinators, Nodes, Gateways, Zones       int
	Partitions, Replicas, MinInSync, GroupSize uint32
	MaxValueBytes                              int64 // setting of the gateways; 0: the default
	// Setting of the nodes; 0: the default, which no run reaches.
	History     time.Duration
	OutAfter    time.Duration // 0: the default
	RaftEntries uint64        // between two snapshots of a coordinator; 0: the default, which no run reaches
	Level       uint32        // until the first storm raises it; 0: the newest
	// Time of a read from a node's tables and value files; 0: all data is in memory.
	ReadTakes time.Duration

	Measured      bool          // the nodes have the sizes of real ones, and their disks cannot lose power
	DefaultSizes  bool          // with Measured: the log and the flushes have their defaults too
	SmallCache    bool          // with Measured: the nodes have growthSizes
	GatewayMemory int64         // 0: 256 MiB
	Distance      time.Duration // the round trip between the third zone and the others
}

func (w *world) randomShape() shape {
	s := shape{
		Coordinators: pick(w, 1, 3, 3, 3), Nodes: pick(w, 3, 4, 5, 6, 6, 7), Gateways: pick(w, 1, 2, 2), Zones: pick(w, 0, 0, 2, 3),
		Partitions: pick[uint32](w, 8, 16, 16, 32), Replicas: 3, MinInSync: 2, OutAfter: pick(w, 0, 0, 10*time.Second, 30*time.Second),
		RaftEntries: pick[uint64](w, 0, 4, 32),
	}
	if w.chance(20) {
		s.Replicas, s.MinInSync = 2, pick[uint32](w, 1, 2)
	}
	if s.Nodes == 3 && w.chance(60) { // a node uses its index for listings only if it leads more than 16 partitions
		s.Partitions = 96
	}
	if w.chance(25) {
		s.ReadTakes = pick(w, 200*time.Microsecond, 2*time.Millisecond)
	}
	if s.Nodes >= 6 && w.chance(40) {
		s.GroupSize = 3
	}
	if w.seed%4 == 2 {
		s.Level = clusterlevel.Floor
	}
	return s
}

// cluster is a cluster, and what its operator knows of it.
type cluster struct {
	*world
	prefix  string // prefix of its members' names in the logs
	shape   shape
	servers []*server
	named   map[identity.Role]int // how many IDs have been used
	join    []string
	rest    *rest.Client
	history history
	unseen  unseen

	trueClocks bool // no wall clock is ever wrong, so that a client can check the moments of expiries

	everDamaged bool // a bit has flipped
	lostCopies  bool // a partition has lost all its copies

	// What the operators have done.
	replicas      int
	snapshotTakes time.Duration // lower bound, because of the rate limit
	hotBytes      int64         // written beside the loads and the ledger
	hasTTL        bool
	backedUp      bool // continuously
	readOnly      promise
	claims        map[string]claim // what commands have promised, by setting
	eventsLost    bool             // the coordinators were restored
	setBack       bool             // all disks were, so versions repeat
	held          bool             // a standby that may have stopped before a loss of its source
	operators     int              // operators that run a command now
	recovering    bool             // a recovery keeps them from further ones

	// What has happened since the cluster was last whole.
	later, afterHealing []func() // what the end of a storm must undo
	fragile             bool     // a disk has lost data, so no other one may
	damaged             bool     // a bit has flipped
	causes, decisions   int
	costsSince          time.Time
}

// newCluster starts a cluster, and waits until it is healthy.
func (w *world) newCluster(prefix string, s shape) *cluster {
	w.say("%scluster: %+v", prefix, s)
	c := &cluster{world: w, prefix: prefix, shape: s, named: map[identity.Role]int{}, replicas: int(s.Replicas), claims: map[string]claim{}}
	for i, role := range []identity.Role{identity.Coordinator, identity.Node, identity.Gateway} {
		for range []int{s.Coordinators, s.Nodes, s.Gateways}[i] {
			c.add(role)
		}
	}
	w.clusters = append(w.clusters, c)
	c.updateJoin()
	for _, s := range c.servers {
		s.start()
	}
	c.rest = need(rest.New(c.gateways()))
	c.await("the cluster forms", c.notWhole)
	c.checkStores()
	c.readOnly, c.costsSince = promise{since: time.Now()}, time.Now()
	return c
}

// add installs a member on a new machine, and does not start it.
func (c *cluster) add(role identity.Role) *server {
	c.named[role]++
	s := &server{machine: &machine{ip: c.newAddress()}, cluster: c, id: fmt.Sprintf("%.1s%d", role, c.named[role]), role: role}
	if c.shape.Zones > 0 {
		s.zone = zoneName((c.named[role] - 1) % c.shape.Zones)
	}
	if s.zone == zoneName(2) {
		c.network.Slow(s.ip, c.shape.Distance/2)
	}
	s.disk.readsSlowBy.Store(int64(c.shape.ReadTakes))
	s.emptyDisk()
	c.servers = append(c.servers, s)
	return s
}

func zoneName(number int) string { return "zone-" + string(rune('a'+number)) }

// retire turns a machine off permanently.
func (c *cluster) retire(s *server) {
	s.leaves = true
	s.kill()
	c.servers = slices.DeleteFunc(slices.Clone(c.servers), func(other *server) bool { return other == s })
}

// updateJoin sets --join for the next start of each member.
func (c *cluster) updateJoin() { c.join = addressesOf(c.of(identity.Coordinator), "", gossipPort) }

func (c *cluster) gateways() []string {
	return addressesOf(c.of(identity.Gateway), "http://", httpPort)
}

func addressesOf(servers []*server, scheme string, port uint16) (all []string) {
	for _, s := range servers {
		all = append(all, scheme+s.address(port))
	}
	return all
}

// of returns the members with these roles that stay in the cluster.
func (c *cluster) of(roles ...identity.Role) []*server {
	return slices.DeleteFunc(slices.Clone(c.servers), func(s *server) bool { return s.leaves || !slices.Contains(roles, s.role) })
}

func (c *cluster) server(id string) *server {
	if i := slices.IndexFunc(c.servers, func(s *server) bool { return s.id == id }); i >= 0 {
		return c.servers[i]
	}
	return nil
}

// take reserves one of the servers that nothing else controls, until release is called; nil: there is none.
func (c *cluster) take(roles ...identity.Role) (s *server, release func()) {
	s = pick(c.world, slices.DeleteFunc(c.of(roles...), func(s *server) bool { return s.busy })...)
	if s == nil {
		return nil, nil
	}
	return s, c.hold(s)
}

// hold reserves servers. It waits for the faults that control them now.
func (c *cluster) hold(servers ...*server) (release func()) {
	var ends []func()
	for _, s := range servers {
		for s.busy {
			c.sleep(100 * time.Millisecond)
		}
		s.busy, ends = true, append(ends, s.trouble())
	}
	return func() {
		for i, s := range servers {
			s.busy = false
			ends[i]()
		}
	}
}

// get returns a document of the REST API.
func get[T any](c *cluster, path string) (*T, error) {
	return ask(c.world, func(ctx context.Context) (*T, error) {
		answer := new(T)
		return answer, c.rest.JSON(ctx, path, nil, answer)
	})
}

// await adds the time that the rate limit demands for the copies that arrive meanwhile. That ends when all copies have moved once.
func (c *cluster) await(goal string, missing func() error) {
	before := c.history.installs.Load()
	c.awaitLonger(goal, missing, func() time.Duration {
		return c.snapshotTakes * time.Duration(min(c.history.installs.Load()-before, int64(c.replicas)*int64(c.shape.Partitions)))
	})
}

// notWhole says what keeps the cluster from being whole: all members run, all copies are in sync, and all operations have ended.
func (c *cluster) notWhole() error {
	for _, s := range c.servers {
		if s.run == nil || s.run.member.Load() == nil || !s.run.member.Load().Ready() {
			return fmt.Errorf("%s is not ready", s)
		}
	}
	if c.held { // it is degraded for that reason
		return c.notInSync()
	}
	missing, err := ask(c.world, func(ctx context.Context) (string, error) {
		ok, missing, err := c.rest.Health(ctx)
		if !ok {
			missing = cmp.Or(missing, "not healthy")
		}
		return missing, err
	})
	if err != nil || missing != "" {
		return cmp.Or(err, errors.New(missing))
	}
	operations, err := ask(c.world, c.rest.Operations)
	if err != nil {
		return err
	}
	for i := range operations.Operations {
		if o := &operations.Operations[i]; o.Ended == nil {
			return fmt.Errorf("operation %d (%s %s) is %s, with %+v: %q", o.ID, o.Kind, o.Node, o.State, o.Progress, o.Message)
		}
	}
	return nil
}

func (c *cluster) notInSync() error {
	return ofDocument(c, api.RingPath, func(table *api.Ring) (any, bool) {
		return table.Partitions, slices.ContainsFunc(table.Partitions, func(p api.Partition) bool { return len(p.InSync) != c.replicas })
	}).err()
}

// node returns what the coordinators say of a node; nil: it is no member.
func (c *cluster) node(id string) (*api.Node, error) {
	members, err := ask(c.world, c.rest.Members)
	if err != nil {
		return nil, err
	}
	if !members.CoordinatorsReachable || !slices.ContainsFunc(members.Coordinators, func(c api.Coordinator) bool { return c.Leader }) {
		return nil, errors.New("no leader answers: " + members.CoordinatorsError)
	}
	if i := slices.IndexFunc(members.Nodes, func(n api.Node) bool { return n.Node == id }); i >= 0 {
		return &members.Nodes[i], nil
	}
	return nil, nil
}

// security has the identities and the first token of all clusters of a run.
type security struct{ dir, token string }

func (s *security) file(role identity.Role) string { return filepath.Join(s.dir, string(role)+".pem") }

// secure makes members use TLS, and clients tokens.
func (w *world) secure() {
	s := &security{dir: filepath.Join(w.dir, "identities")}
	var err error
	s.token, _, err = access.NewSecret()
	must(errors.Join(err, w.command(context.Background(), w.desk, nil, "certs", "new", clusterName, "--dir", s.dir).err()))
	must(os.Setenv("KRING_TOKEN", s.token))
	w.security = s
}
