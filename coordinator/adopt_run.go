package coordinator

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/kringdb/kring/coordinator/gossip"
	"github.com/kringdb/kring/proto/codec"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

const (
	adoptEvery     = time.Second     // between two rounds of requests to the nodes
	recordsTimeout = 3 * time.Second // for the answer of one node
	recordsAtOnce  = 32              // nodes asked at a time
)

// adopt requests the records of all nodes and adopts the newest configurations (rule 23 of the protocol). Until then,
// the leader of restored coordinators does nothing else. Its own state may be old: a decision based on it could treat
// copies as complete that lack acknowledged writes.
func (c *Coordinator) adopt(ctx context.Context, now time.Time, restored *kringv1.CoordinatorSnapshot_Restored) error {
	if now.Sub(c.adoptAsked) < adoptEvery {
		return nil
	}
	defer func() { c.adoptAsked = time.Now() }()
	if text, err := c.othersDecide(); text != "" || err != nil {
		c.setWaiting(text)
		return err
	}
	found, err := c.hear(ctx, restored)
	if err != nil {
		return err
	}
	c.awaited.Store(&found.awaited)
	if !found.ready() {
		c.setWaiting(adoptWaiting(found))
		return nil
	}
	if err := c.adoptAccess(found); err != nil {
		return err
	}
	cmd, err := found.command(uint16(restored.GetRestores()), c.consensus.raft.LastIndex())
	if err != nil {
		return err
	}
	_, err = c.propose("adopt", &kringv1.CoordinatorCommand{Command: &kringv1.CoordinatorCommand_Adopt{Adopt: cmd}})
	if err == nil {
		c.setWaiting("")
		c.cfg.Logger.Warn("restored: took over what the nodes follow", "nodes", len(cmd.GetMembers()), "partitions", len(cmd.GetPartitions()),
			"answered", found.answered, "without", strings.Join(restored.GetAcceptedMissing(), ","))
	}
	return err
}

// othersDecide returns a message for operators if other coordinators may still decide for this cluster, because they
// were not lost after all. While any of them runs, the leader does not ask the nodes. A node that answers no longer
// accepts the decisions of the other coordinators.
func (c *Coordinator) othersDecide() (string, error) {
	servers, err := c.consensus.servers()
	if err != nil {
		return "", err
	}
	others := strangers(servers, c.coordinatorsNow())
	if len(others) == 0 {
		return "", nil
	}
	return "the end of " + strings.Join(others, ", ") + ": these coordinators were restored, and others that hold data are alive; stop those for " +
		"good, or, if most of them were never lost, stop the restored ones and delete their directories", nil
}

// strangers returns the live coordinators with data that are not in servers. It also returns the servers whose id is
// used by two live processes. It is a pure function.
func strangers(servers []raft.Server, seen map[string]gossip.Member) []string {
	var out []string
	for _, id := range slices.Sorted(maps.Keys(seen)) {
		m := seen[id]
		ours := slices.ContainsFunc(servers, func(s raft.Server) bool { return string(s.ID) == id })
		switch {
		case !m.Alive || m.Leaving:
		case ours && m.Rivals > 0:
			out = append(out, id+" (two processes)")
		case !ours && (m.Disk == gossip.DiskUsed || m.Disk == gossip.DiskCatchingUp):
			out = append(out, id)
		}
	}
	return out
}

// hear requests the records of the nodes and evaluates them.
func (c *Coordinator) hear(ctx context.Context, restored *kringv1.CoordinatorSnapshot_Restored) (*finding, error) {
	s := c.machine.times()
	e := &evidence{
		clusterID: s.Table.Settings.ClusterID, base: s.Table, overrides: s.Overrides, retired: map[ring.StoreID]bool{},
		without: map[ring.NodeID]bool{},
	}
	for id := range s.Retired {
		e.retired[id] = true
	}
	for _, id := range restored.GetAcceptedMissing() {
		e.without[ring.NodeID(id)] = true
	}
	seeds := map[string]bool{}
	for _, m := range c.cfg.Gossip.Members() {
		if m.Role == gossip.RoleNode && m.Alive && m.GRPCAddress != "" {
			e.heard = append(e.heard, ring.NodeID(m.ID))
			seeds[m.GRPCAddress] = true
		}
	}
	ctx, cancel := context.WithTimeout(ctx, 4*recordsTimeout)
	defer cancel()
	// Every later leader has the applied entries in its log, so its partition maps have higher versions. It may lack
	// the end of this log.
	asker := &asker{options: c.connections.options, tablesAbove: c.consensus.raft.AppliedIndex(), clusterID: e.clusterID}
	if err := e.gather(ctx, asker, seeds); err != nil {
		return nil, err
	}
	found := e.find()
	if last := c.consensus.raft.LastIndex(); found.version > last {
		found.trouble = append(found.trouble, fmt.Sprintf("nodes know of tables up to version %d, above %d: the clock was behind when these coordinators "+
			"were restored; set it right and restore them again", found.version, last))
	}
	return found, nil
}

// adoptWaiting tells operators what the coordinators wait for.
func adoptWaiting(f *finding) string {
	if len(f.trouble) > 0 {
		return "an operator: these coordinators were restored, and the records of the nodes contradict each other: " + strings.Join(f.trouble, "; ")
	}
	names := make([]string, len(f.awaited))
	for i, id := range f.awaited {
		names[i] = string(id)
	}
	return "the records of " + strings.Join(f.missing, ", ") + ": these coordinators were restored, and ask every node before they decide; start " +
		"the missing nodes or, if they are permanently lost: kring coordinator accept-missing " + strings.Join(names, " ")
}

// gather requests records from the seeds, from the members of the base, and from the members of every newer partition
// map that it finds.
func (e *evidence) gather(ctx context.Context, a *asker, seeds map[string]bool) error {
	e.records = map[ring.NodeID]*records{}
	asked := map[string]bool{}
	next := maps.Clone(seeds)
	for i := range e.base.Members {
		next[e.base.Members[i].Address] = true
	}
	for len(next) > 0 {
		answers := a.all(ctx, next, false)
		maps.Copy(asked, next)
		next = map[string]bool{}
		for address, r := range answers {
			if e.retired[r.member.Store] {
				continue // the cluster no longer uses this disk
			}
			if old := e.records[r.member.Node]; old != nil && old.member.Store != r.member.Store {
				return fmt.Errorf("two processes answer as node %s, one of them at %s: stop one of them", r.member.Node, address)
			}
			e.records[r.member.Node] = r
		}
		if err := e.fetchTable(ctx, a, answers); err != nil {
			return err
		}
		for _, m := range e.newestTable().Members {
			if r := e.records[m.Node]; r == nil && !asked[m.Address] {
				next[m.Address] = true
			}
		}
	}
	return nil
}

// fetchTable fetches the newest partition map that a node reports, if it is newer than the known ones. One map is
// enough, because each contains all earlier decisions.
func (e *evidence) fetchTable(ctx context.Context, a *asker, answers map[string]*records) error {
	newest := ""
	for address, r := range answers {
		if e.own(r) && r.version > e.newestTable().Version && (newest == "" || r.version > answers[newest].version) {
			newest = address
		}
	}
	if newest == "" {
		return nil
	}
	r := a.all(ctx, map[string]bool{newest: true}, true)[newest]
	if r == nil || r.table == nil {
		return fmt.Errorf("the node at %s told of a partition map and did not send it: it is asked again", newest)
	}
	e.records[r.member.Node] = r
	return nil
}

// asker asks nodes for their records.
type asker struct {
	options     []grpc.DialOption
	tablesAbove uint64 // see GetRecordsRequest; 0: the caller decides nothing
	clusterID   string // see GetRecordsRequest
}

// all returns the records of the nodes that answered, by address. The caller judges whether a missing answer matters.
func (a *asker) all(ctx context.Context, addresses map[string]bool, table bool) map[string]*records {
	var mu sync.Mutex
	out := map[string]*records{}
	var asking sync.WaitGroup
	places := make(chan struct{}, recordsAtOnce)
	for address := range addresses {
		if address == "" {
			continue
		}
		places <- struct{}{}
		asking.Go(func() {
			defer func() { <-places }()
			if r, err := a.one(ctx, address, table); err == nil {
				mu.Lock()
				defer mu.Unlock()
				out[address] = r
			}
		})
	}
	asking.Wait()
	return out
}

func (a *asker) one(ctx context.Context, address string, table bool) (_ *records, err error) {
	all := append(codec.DialOptions(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	conn, err := grpc.NewClient("passthrough:///"+address, append(all, a.options...)...)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, conn.Close()) }()
	ctx, cancel := context.WithTimeout(ctx, recordsTimeout)
	defer cancel()
	resp, err := kringv1.NewRecordsServiceClient(conn).GetRecords(ctx, &kringv1.GetRecordsRequest{
		WithTable: table, TablesAbove: a.tablesAbove, ClusterId: a.clusterID,
	})
	if err != nil {
		return nil, kverr.FromGRPC(err)
	}
	return toRecords(resp)
}

// checkDeciding returns an error if this coordinator does not lead, or if it was restored and still waits for the
// nodes. Calls that make decisions or return them check it first.
func (c *Coordinator) checkDeciding() error {
	if err := c.checkLeading(); err != nil {
		return err
	}
	if c.machine.restored() != nil {
		return kverr.Retry(kverr.Unavailable, adoptEvery, c.waitingText())
	}
	return nil
}

func (s server) AcceptMissing(ctx context.Context, req *kringv1.AcceptMissingRequest) (*kringv1.AcceptMissingResponse, error) {
	return onLeader(ctx, s.Coordinator, "AcceptMissing", req, s.acceptMissing, peer.AcceptMissing)
}

// acceptMissing records that an operator accepts nodes as missing. It runs only on the leader.
func (c *Coordinator) acceptMissing(_ context.Context, req *kringv1.AcceptMissingRequest) (*kringv1.AcceptMissingResponse, error) {
	if err := c.checkLeading(); err != nil {
		return nil, err
	}
	if err := c.checkAwaited(req.GetNodeIds()); err != nil {
		return nil, err
	}
	if _, err := c.proposeRepeatable("accept_missing", &kringv1.CoordinatorCommand{Command: &kringv1.CoordinatorCommand_AcceptMissing{
		AcceptMissing: &kringv1.AcceptMissingCommand{NodeIds: req.GetNodeIds()},
	}}); err != nil {
		return nil, err
	}
	c.cfg.Logger.Warn("continues without the records of nodes", "nodes", req.GetNodeIds())
	return &kringv1.AcceptMissingResponse{}, nil
}

// checkAwaited refuses nodes that the coordinators do not wait for. Either the operator mistyped an id, or the node has
// answered in the meantime.
func (c *Coordinator) checkAwaited(ids []string) error {
	restored := c.machine.restored()
	awaited := c.awaited.Load()
	switch {
	case len(ids) == 0 || len(ids) > ring.MaxMembers:
		return kverr.New(kverr.BadRequest, "name the nodes not to wait for")
	case restored == nil:
		return nil // the state refuses the command
	case awaited == nil:
		return kverr.Retry(kverr.Unavailable, adoptEvery, "the nodes are being asked what they follow: ask again")
	}
	for _, id := range ids {
		if !slices.Contains(*awaited, ring.NodeID(id)) && !slices.Contains(restored.GetAcceptedMissing(), id) {
			return kverr.Newf(kverr.BadRequest, "the coordinators do not wait for %s, but for %s", id, c.waitingText())
		}
	}
	return nil
}
