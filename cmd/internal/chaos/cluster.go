// Package chaos injects faults into a cluster of processes on this machine. It implements the interfaces of package
// bench/faults that kill, pause and ask members. The faults that only tests inject are in cmd/e2e/internal/breakage.
package chaos

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"strconv"
	"sync"
	"syscall"
	"time"

	"github.com/kringdb/kring/bench/faults"
	"github.com/kringdb/kring/cmd/internal/local"
	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/gateway/api"
)

// Cluster implements faults.Cluster, faults.Addresses and faults.Logs for a cluster of processes.
type Cluster struct {
	cluster *local.Cluster
	rest    *rest.Client
	backups *rest.BackupClient
	http    *http.Client

	mu              sync.Mutex
	lastReadyHandle map[string]local.Handle // the last run in which each member was ready, by member id
}

var (
	_ faults.Cluster   = (*Cluster)(nil)
	_ faults.Addresses = (*Cluster)(nil)
	_ faults.Logs      = (*Cluster)(nil)
)

// RequestTimeout limits one request to the cluster. A broken cluster may never answer.
const RequestTimeout = 3 * time.Second

// NewCluster returns a Cluster that injects faults into c, whose members must run as processes. Call Close at the end.
func NewCluster(c *local.Cluster) (*Cluster, error) {
	var bases []string
	for _, m := range c.Topology().MembersWithRole(local.Gateway) {
		bases = append(bases, m.Endpoint())
	}
	client, err := rest.New(bases)
	if err != nil {
		return nil, err
	}
	return &Cluster{
		cluster: c, rest: client, backups: client.BackupClient(raiseVersionsTimeout, 1), http: &http.Client{Transport: &http.Transport{}, Timeout: RequestTimeout},
		lastReadyHandle: make(map[string]local.Handle),
	}, nil
}

// Close closes the idle connections to the members.
func (c *Cluster) Close() {
	c.rest.Close()
	c.http.CloseIdleConnections()
}

// Local returns the processes.
func (c *Cluster) Local() *local.Cluster { return c.cluster }

// REST returns a client of all gateways.
func (c *Cluster) REST() *rest.Client { return c.rest }

func (c *Cluster) idsWithRole(role local.Role) []string {
	var ids []string
	for _, m := range c.cluster.Topology().MembersWithRole(role) {
		ids = append(ids, m.ID)
	}
	return ids
}

// Nodes implements faults.Cluster.
func (c *Cluster) Nodes() []string { return c.idsWithRole(local.Node) }

// Coordinators implements faults.Cluster.
func (c *Cluster) Coordinators() []string { return c.idsWithRole(local.Coordinator) }

// Gateways implements faults.Cluster.
func (c *Cluster) Gateways() []string { return c.idsWithRole(local.Gateway) }

// Kill implements faults.Cluster.
func (c *Cluster) Kill(id string) error { return c.cluster.Kill(id) }

// Stop implements faults.Cluster.
func (c *Cluster) Stop(id string) error { return c.cluster.Stop(id) }

// Start implements faults.Cluster.
func (c *Cluster) Start(id string) error { return c.cluster.Start(id) }

// Pause implements faults.Cluster.
func (c *Cluster) Pause(id string) error { return c.signal(id, syscall.SIGSTOP) }

// Resume implements faults.Cluster.
func (c *Cluster) Resume(id string) error { return c.signal(id, syscall.SIGCONT) }

func (c *Cluster) signal(id string, s os.Signal) error {
	p, ok := c.cluster.Handle(id).(interface{ Signal(os.Signal) error })
	if !ok {
		return fmt.Errorf("%s is no process of its own", id)
	}
	return p.Signal(s)
}

// State implements faults.Cluster.
func (c *Cluster) State(id string) (faults.State, error) {
	if !c.cluster.Running(id) {
		return faults.Ended, nil
	}
	status, err := os.ReadFile("/proc/" + strconv.Itoa(c.cluster.Handle(id).Pid()) + "/stat")
	if errors.Is(err, os.ErrNotExist) {
		return faults.Running, nil // it has just ended, but Start refuses it until its handle knows that
	}
	if err != nil {
		return "", fmt.Errorf("state of %s: %w", id, err)
	}
	// The format is "PID (NAME) STATE …". NAME may contain any character, so the last ')' ends it.
	_, after, _ := bytes.Cut(status[bytes.LastIndexByte(status, ')'):], []byte(" "))
	if len(after) == 0 {
		return "", fmt.Errorf("state of %s: %.80q is not understood", id, status)
	}
	switch after[0] {
	case 'T':
		return faults.Paused, nil
	case 'Z', 'X':
		<-c.cluster.Handle(id).Done() // soon closed, since the process is dead
		return faults.Ended, nil
	}
	return faults.Running, nil
}

// Whole implements faults.Cluster.
func (c *Cluster) Whole(ctx context.Context) (whole bool, missing string, err error) {
	ctx, cancel := context.WithTimeout(ctx, RequestTimeout)
	defer cancel()
	for _, m := range c.cluster.Topology().Members {
		state, err := c.State(m.ID)
		if err != nil {
			return false, "", err
		}
		if state != faults.Running {
			return false, fmt.Sprintf("%s is %s", m.ID, state), nil
		}
	}
	if whole, missing, err := c.rest.Health(ctx); err != nil || !whole {
		return false, missing, err
	}
	// The coordinators may still report a member's state from before its last start. So each member is asked directly.
	for _, m := range c.cluster.Topology().Members {
		if err := c.checkReadyCached(ctx, m); err != nil {
			return false, err.Error(), nil
		}
	}
	return true, "", nil
}

// checkReadyCached returns nil if the member is ready. After a success, it does not ask again until the member's next
// start.
func (c *Cluster) checkReadyCached(ctx context.Context, m local.Member) error {
	run := c.cluster.Handle(m.ID)
	c.mu.Lock()
	seen := c.lastReadyHandle[m.ID] == run
	c.mu.Unlock()
	if seen {
		return nil
	}
	if err := c.CheckReady(ctx, m); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lastReadyHandle[m.ID] = run
	return nil
}

// CheckReady returns an error unless the process at the address of m says that it is ready.
func (c *Cluster) CheckReady(ctx context.Context, m local.Member) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, m.Endpoint()+"/readyz", nil)
	if err != nil {
		return err
	}
	response, err := c.http.Do(request)
	if err != nil {
		return fmt.Errorf("%s is not ready: %w", m.ID, err)
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("%s is not ready: %s", m.ID, response.Status)
	}
	return nil
}

// Ready implements faults.Cluster.
func (c *Cluster) Ready(ctx context.Context, id string) (bool, error) {
	m, ok := c.cluster.Topology().Member(id)
	if !ok {
		return false, fmt.Errorf("no member is called %s", id)
	}
	if err := c.CheckReady(ctx, m); err != nil {
		return false, err
	}
	return true, nil
}

// StartElsewhere implements faults.Addresses.
func (c *Cluster) StartElsewhere(ids ...string) error { return c.cluster.StartElsewhere(ids...) }

// Primary implements faults.Cluster.
func (c *Cluster) Primary(ctx context.Context, key string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, RequestTimeout)
	defer cancel()
	l := &api.Location{}
	if err := c.rest.JSON(ctx, api.LocatePath, rest.KeyQuery([]byte(key)), l); err != nil {
		return "", err
	}
	if l.Partition.Primary.Node == "" {
		return "", fmt.Errorf("partition %d has no primary", l.Partition.ID)
	}
	return l.Partition.Primary.Node, nil
}

// Leader implements faults.Cluster.
func (c *Cluster) Leader(ctx context.Context) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, RequestTimeout)
	defer cancel()
	members, err := c.rest.Members(ctx)
	if err != nil {
		return "", err
	}
	for _, m := range members.Coordinators {
		if m.Leader {
			return m.ID, nil
		}
	}
	return "", errors.New("the coordinators have no leader")
}

// Node implements faults.Cluster.
func (c *Cluster) Node(ctx context.Context, id string) (faults.NodeState, error) {
	ctx, cancel := context.WithTimeout(ctx, RequestTimeout)
	defer cancel()
	members, err := c.rest.Members(ctx)
	if err != nil {
		return faults.NodeState{}, err
	}
	if !members.CoordinatorsReachable {
		return faults.NodeState{}, errors.New("no coordinator can be asked: " + members.CoordinatorsError)
	}
	for i := range members.Nodes {
		if n := &members.Nodes[i]; n.Node == id {
			return faults.NodeState{Up: n.State == "up", Store: n.Store, Copies: n.Copies, Primaries: n.Primaries}, nil
		}
	}
	return faults.NodeState{}, fmt.Errorf("no member is called %s", id)
}

// CompareCopiesTimeout limits a comparison of all copies, for which the nodes read every byte of them.
const CompareCopiesTimeout = time.Minute

// Unequal implements faults.Cluster.
func (c *Cluster) Unequal(ctx context.Context) (unequal []string, equal int, err error) {
	ctx, cancel := context.WithTimeout(ctx, CompareCopiesTimeout)
	defer cancel()
	copies := &api.Copies{}
	if err := c.rest.JSON(ctx, api.CopiesPath, nil, copies); err != nil {
		return nil, 0, err
	}
	for _, s := range copies.Silent {
		unequal = append(unequal, fmt.Sprintf("%s did not answer: %s", s.Node, s.Error))
	}
	for i := range copies.Partitions {
		p := &copies.Partitions[i]
		what := fmt.Sprintf("partition %d:", p.Partition)
		same := len(p.Copies) == int(copies.Replicas)
		for _, one := range p.Copies {
			same = same && one.Applied == p.Copies[0].Applied && one.Digest == p.Copies[0].Digest
			what += fmt.Sprintf(" %s has %d keys at %d, digest %s;", one.Node, one.Keys, one.Applied, one.Digest)
		}
		if same {
			equal++
		} else {
			unequal = append(unequal, what)
		}
	}
	return unequal, equal, nil
}
