package local

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/kringdb/kring/internal/durable"
	"github.com/kringdb/kring/internal/freeport"
)

// Role of a member.
type Role string

// The roles.
const (
	Coordinator Role = "coordinator"
	Node        Role = "node"
	Gateway     Role = "gateway"
)

// Member is one member of the cluster, in a process of its own or in one that all members share. All addresses are
// "IP:PORT".
type Member struct {
	ID   string `json:"id"`
	Role Role   `json:"role"`
	// Data is the directory of a coordinator or node. The file contains it relative to the cluster's directory.
	Data    string `json:"data,omitempty"`
	Listen  string `json:"listen,omitempty"`  // coordinators and nodes: gRPC
	Raft    string `json:"raft,omitempty"`    // coordinators
	Gossip  string `json:"gossip"`            // all members
	Metrics string `json:"metrics,omitempty"` // coordinators and nodes; gateways have metrics at HTTP
	HTTP    string `json:"http,omitempty"`    // gateways
	HTTPS   string `json:"https,omitempty"`   // gateways: "IP:PORT"

	// Gateways may have ports for Redis's protocol.
	Redis    string `json:"redis,omitempty"`
	RedisTLS string `json:"redis_tls,omitempty"`
}

// Endpoint returns the URL under which the member serves /livez, /readyz and /metrics.
func (m *Member) Endpoint() string {
	if m.HTTP != "" {
		return "http://" + m.HTTP
	}
	return "http://" + m.Metrics
}

// Topology is a whole cluster.
type Topology struct {
	Members    []Member `json:"members"` // coordinators, nodes, gateways, in the order in which they start
	Partitions uint32   `json:"partitions"`
	Replicas   uint32   `json:"replicas"`
	MinInSync  uint32   `json:"min_insync"`
	// OutAfter is how long a node must be down before its copies are re-replicated elsewhere. 0, in files of older
	// releases, means the default of the coordinators.
	OutAfter time.Duration `json:"out_after,omitempty"`
	// Identities is the folder with the identity files of the members; empty: connections are not encrypted.
	Identities string `json:"identities,omitempty"`
	// Founders is how many nodes the cluster began with, and LastNode the number in the name of the newest node. Both are
	// 0 until a node is added or removed.
	Founders int `json:"founders,omitempty"`
	LastNode int `json:"last_node,omitempty"`
	// RedisFlush and RedisKeyOrder stand for --redis-flush and --redis-order key, at the gateways that have a Redis port.
	RedisFlush    bool `json:"redis_flush,omitempty"`
	RedisKeyOrder bool `json:"redis_key_order,omitempty"`
}

// IdentityFile returns the identity file of members with a role; empty: there is none.
func (t *Topology) IdentityFile(role Role) string {
	if t.Identities == "" {
		return ""
	}
	return filepath.Join(t.Identities, string(role)+".pem")
}

// TopologySpec describes the cluster to lay out.
type TopologySpec struct {
	Dir          string        // contains the members' directories
	Coordinators int           // 1, 3 or 5
	Nodes        int           // at least 1
	Gateways     int           // at least 1
	HTTP         string        // the address of the first gateway; empty: a free port, as all others get
	Partitions   uint32        // 0: 1024
	Replicas     uint32        // 0: 3, or as many as there are nodes
	MinInSync    uint32        // 0: 2, or 1 with fewer than 3 copies
	OutAfter     time.Duration // 0: 30 s, short enough to watch

	Redis         bool // every gateway gets a free port for Redis's protocol
	RedisFlush    bool // see Topology
	RedisKeyOrder bool // likewise
}

// Defaults of a cluster.
const (
	defaultPartitions = 1024
	defaultReplicas   = 3
	defaultMinInSync  = 2
	defaultOutAfter   = 30 * time.Second
)

// Validate returns an error that names the wrong value and the right ones.
func (s *TopologySpec) Validate() error {
	switch {
	case s.Coordinators != 1 && s.Coordinators != 3 && s.Coordinators != 5:
		return fmt.Errorf("%d coordinators: use 1, 3 or 5", s.Coordinators)
	case s.Nodes < 1 || s.Nodes > 100:
		return fmt.Errorf("%d nodes: use 1 to 100", s.Nodes)
	case s.Gateways < 1 || s.Gateways > 100:
		return fmt.Errorf("%d gateways: use 1 to 100", s.Gateways)
	case s.Replicas > uint32(s.Nodes):
		return fmt.Errorf("%d copies on %d nodes: use at most as many copies as nodes", s.Replicas, s.Nodes)
	}
	return nil
}

// NewTopology lays a cluster out on free loopback ports. It writes nothing.
func NewTopology(r TopologySpec) (*Topology, error) {
	if err := r.Validate(); err != nil {
		return nil, err
	}
	t := &Topology{Partitions: r.Partitions, Replicas: r.Replicas, MinInSync: r.MinInSync, OutAfter: r.OutAfter}
	t.RedisFlush, t.RedisKeyOrder = r.RedisFlush, r.RedisKeyOrder
	if t.OutAfter == 0 {
		t.OutAfter = defaultOutAfter
	}
	if t.Partitions == 0 {
		t.Partitions = defaultPartitions
	}
	if t.Replicas == 0 {
		t.Replicas = min(defaultReplicas, uint32(r.Nodes))
	}
	if t.MinInSync == 0 {
		// One copy must be able to fail without stopping writes. With two copies, min_insync is therefore 1.
		t.MinInSync = max(1, min(defaultMinInSync, t.Replicas-1))
	}
	p := &portAllocator{takenAddresses: []string{r.HTTP}}
	for i := range r.Coordinators {
		id := "c" + strconv.Itoa(i+1)
		t.Members = append(t.Members, Member{
			ID: id, Role: Coordinator, Data: filepath.Join(r.Dir, id),
			Listen: p.nextAddress(), Raft: p.nextAddress(), Gossip: p.nextAddress(), Metrics: p.nextAddress(),
		})
	}
	for i := range r.Nodes {
		t.Members = append(t.Members, p.newNodeMember(r.Dir, "n"+strconv.Itoa(i+1)))
	}
	for i := range r.Gateways {
		m := Member{ID: "g" + strconv.Itoa(i+1), Role: Gateway, Gossip: p.nextAddress(), HTTP: r.HTTP}
		if i > 0 || m.HTTP == "" {
			m.HTTP = p.nextAddress()
		}
		if r.Redis {
			m.Redis = p.nextAddress()
		}
		t.Members = append(t.Members, m)
	}
	return t, p.err
}

// portAllocator hands out addresses. It never returns an address twice, nor one that is taken. err is the last failure.
type portAllocator struct {
	takenAddresses []string
	err            error
}

func (p *portAllocator) newNodeMember(dir, id string) Member {
	return Member{ID: id, Role: Node, Data: filepath.Join(dir, id), Listen: p.nextAddress(), Gossip: p.nextAddress(), Metrics: p.nextAddress()}
}

func (p *portAllocator) nextAddress() string {
	found, err := freeport.Find(1)
	if err != nil {
		p.err = err
		return ""
	}
	address := "127.0.0.1:" + strconv.Itoa(found[0])
	if slices.Contains(p.takenAddresses, address) {
		return p.nextAddress() // terminates: freeport.Find returns each port only once
	}
	return address
}

// MembersWithRole lists the members of one role.
func (t *Topology) MembersWithRole(role Role) []Member {
	var members []Member
	for _, m := range t.Members {
		if m.Role == role {
			members = append(members, m)
		}
	}
	return members
}

// FirstWithRole returns the first member of a role, or nil if there is none. The caller may change it.
func (t *Topology) FirstWithRole(role Role) *Member {
	i := slices.IndexFunc(t.Members, func(m Member) bool { return m.Role == role })
	if i < 0 {
		return nil
	}
	return &t.Members[i]
}

// Member finds a member by its id.
func (t *Topology) Member(id string) (Member, bool) {
	for _, m := range t.Members {
		if m.ID == id {
			return m, true
		}
	}
	return Member{}, false
}

// WithNewPorts returns t with other free ports for the members ids. t is not modified.
func (t *Topology) WithNewPorts(ids ...string) (*Topology, error) {
	moved, p := *t, &portAllocator{}
	moved.Members = slices.Clone(t.Members)
	for i := range moved.Members {
		m := &moved.Members[i]
		if !slices.Contains(ids, m.ID) {
			continue
		}
		for _, address := range []*string{&m.Listen, &m.Raft, &m.Gossip, &m.Metrics, &m.HTTP, &m.Redis} {
			host, _, err := net.SplitHostPort(*address)
			if *address == "" {
				continue
			}
			if err != nil {
				return nil, fmt.Errorf("address of %s: %w", m.ID, err)
			}
			_, port, err := net.SplitHostPort(p.nextAddress())
			if p.err != nil {
				return nil, p.err
			}
			if err != nil {
				return nil, err
			}
			*address = net.JoinHostPort(host, port)
		}
	}
	return &moved, nil
}

// SetHost moves the addresses of m to another host. The ports stay.
func (m *Member) SetHost(host string) error {
	for _, address := range []*string{&m.Listen, &m.Raft, &m.Gossip, &m.Metrics, &m.HTTP, &m.HTTPS, &m.Redis, &m.RedisTLS} {
		if *address == "" {
			continue
		}
		_, port, err := net.SplitHostPort(*address)
		if err != nil {
			return fmt.Errorf("address of %s: %w", m.ID, err)
		}
		*address = net.JoinHostPort(host, port)
	}
	return nil
}

// JoinAddresses returns the gossip addresses that every member contacts to join: those of the coordinators.
func (t *Topology) JoinAddresses() []string {
	var addresses []string
	for _, m := range t.MembersWithRole(Coordinator) {
		addresses = append(addresses, m.Gossip)
	}
	return addresses
}

// topologyFile is the name of the file in the cluster's directory in which Save keeps a topology.
const topologyFile = "cluster.json"

// Save writes t to dir. After a crash, dir has either the old file or the new one. The members' directories must be
// below dir. The file names them relative to dir, so dir may be moved and copied.
func (t *Topology) Save(dir string) error {
	kept := *t
	kept.Members = slices.Clone(t.Members)
	for i := range kept.Members {
		m := &kept.Members[i]
		if m.Role == Gateway {
			continue
		}
		below, err := filepath.Rel(dir, m.Data)
		if err != nil {
			return fmt.Errorf("directory of %s: %w", m.ID, err)
		}
		m.Data = below
		if err := m.checkDataDir(); err != nil {
			return err
		}
	}
	text, err := json.MarshalIndent(&kept, "", "  ")
	if err != nil {
		return err
	}
	return durable.WriteFile(filepath.Join(dir, topologyFile), append(text, '\n'), 0o600)
}

// checkDataDir checks Data in the form that the file contains.
func (m *Member) checkDataDir() error {
	if !filepath.IsLocal(m.Data) || filepath.Clean(m.Data) == "." {
		return fmt.Errorf("directory %q of %s: write a path below the cluster's directory, relative to it, such as %q", m.Data, m.ID, m.ID)
	}
	return nil
}

// LoadTopology reads what Save wrote to dir, even if dir has been moved since. If there is no file, LoadTopology returns nil without an
// error.
func LoadTopology(dir string) (*Topology, error) {
	path := filepath.Join(dir, topologyFile)
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	t := &Topology{}
	if err := json.Unmarshal(text, t); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	if len(t.MembersWithRole(Coordinator)) == 0 || len(t.MembersWithRole(Node)) == 0 || len(t.MembersWithRole(Gateway)) == 0 {
		return nil, fmt.Errorf("%s: names no whole cluster", path)
	}
	for i := range t.Members {
		m := &t.Members[i]
		if m.Role == Gateway {
			continue
		}
		if err := m.checkDataDir(); err != nil {
			return nil, fmt.Errorf("%s: %w", path, err)
		}
		m.Data = filepath.Join(dir, m.Data)
	}
	if t.Identities != "" {
		t.Identities = filepath.Join(dir, filepath.Base(t.Identities))
	}
	return t, nil
}
