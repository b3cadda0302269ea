package local

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
)

// maxAddedNodes bounds the nodes that a running cluster gets besides its first ones. They all share this machine.
const maxAddedNodes = 16

// AddNode starts one more node, and returns its name. The topology in dir has the node before it starts. The name is none
// of taken, and none that the cluster has had.
func (c *Cluster) AddNode(dir string, taken []string) (string, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return "", errStopping
	}
	t := c.Topology().clone()
	if nodes := len(t.MembersWithRole(Node)); nodes >= t.Founders+maxAddedNodes {
		return "", fmt.Errorf("the cluster has %d nodes on this machine: remove one first", nodes)
	}
	id, err := t.nextNodeID(dir, taken)
	if err != nil {
		return "", err
	}
	p := &portAllocator{}
	for i := range t.Members { // a member that is dead keeps its ports
		m := &t.Members[i]
		p.takenAddresses = append(p.takenAddresses, m.Listen, m.Raft, m.Gossip, m.Metrics, m.HTTP, m.HTTPS, m.Redis, m.RedisTLS)
	}
	node := p.newNodeMember(dir, id)
	if p.err != nil {
		return "", p.err
	}
	t.Members = slices.Insert(t.Members, len(t.Members)-len(t.MembersWithRole(Gateway)), node)
	if err := t.Save(dir); err != nil {
		return "", err
	}
	c.topology.Store(t)
	return id, c.start(t, t, id)
}

// nextNodeID counts LastNode up to a name that is free, and whose directory does not exist.
func (t *Topology) nextNodeID(dir string, taken []string) (string, error) {
	for {
		t.LastNode++
		id := "n" + strconv.Itoa(t.LastNode)
		if _, member := t.Member(id); member || slices.Contains(taken, id) {
			continue
		}
		if _, err := os.Lstat(filepath.Join(dir, id)); errors.Is(err, fs.ErrNotExist) {
			return id, nil
		} else if err != nil {
			return "", err
		}
	}
}

// ForgetNode takes a node that has ended out of the topology in dir, and deletes its directory. The cluster must have
// removed the node.
func (c *Cluster) ForgetNode(dir, id string) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	t := c.Topology().clone()
	m, ok := t.Member(id)
	switch {
	case !ok || m.Role != Node:
		return c.unknownMemberError(id)
	case isRunning(c.handles[id]):
		return fmt.Errorf("%s still runs", id)
	case len(t.MembersWithRole(Node)) == 1:
		return fmt.Errorf("%s is the last node of %s", id, filepath.Join(dir, topologyFile))
	}
	t.Members = slices.DeleteFunc(t.Members, func(other Member) bool { return other.ID == id })
	if err := t.Save(dir); err != nil {
		return err
	}
	c.topology.Store(t)
	delete(c.handles, id)
	return os.RemoveAll(m.Data)
}

// clone returns a copy for a change of the nodes. Before the first change, the nodes are the founders.
func (t *Topology) clone() *Topology {
	next := *t
	next.Members = slices.Clone(t.Members)
	if next.Founders == 0 {
		next.Founders = len(t.MembersWithRole(Node))
		next.LastNode = next.Founders
	}
	return &next
}
