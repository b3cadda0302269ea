package coordinator

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/kringdb/kring/coordinator/gossip"
	"github.com/kringdb/kring/coordinator/internal/adopt"
	"github.com/kringdb/kring/internal/clusterlevel"
	"github.com/kringdb/kring/proto/codec"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

const (
	adoptInterval              = time.Second
	recordsTimeout             = 3 * time.Second // applies to each node
	maxConcurrentRecordFetches = 32
)

// adoptNodeRecords requests the records of all nodes and adopts the newest configurations (rule 23 of the protocol). Until then,
// the leader of restored coordinators does nothing else. Its own state may be old: a decision based on it could treat
// copies as complete that lack acknowledged writes.
func (l *leader) adoptNodeRecords(ctx context.Context, now time.Time, restored *kringv1.CoordinatorSnapshot_Restored) error {
	if now.Sub(l.lastRecordsFetch) < adoptInterval {
		return nil
	}
	defer func() { l.lastRecordsFetch = time.Now() }()
	if text, err := l.checkForeignCoordinators(); text != "" || err != nil {
		l.setWaitReason(text)
		return err
	}
	found, err := l.collectNodeRecords(ctx, restored)
	if err != nil {
		return err
	}
	l.awaitedNodes.Store(&found.AwaitedNodes)
	if !found.Ready() {
		l.setWaitReason(found.WaitingFor())
		return nil
	}
	if err := l.adoptAccessList(found); err != nil {
		return err
	}
	if err := l.warnOfUncertainSettings(found); err != nil {
		return err
	}
	cmd, err := found.Command(uint16(restored.GetRestores()), l.consensus.LastIndex())
	if err != nil {
		return err
	}
	_, err = l.propose("adopt", &kringv1.CoordinatorCommand{Command: &kringv1.CoordinatorCommand_Adopt{Adopt: cmd}})
	if err == nil {
		l.setWaitReason("")
		l.cfg.Logger.Warn("restored: took over what the nodes follow", "nodes", len(cmd.GetMembers()), "partitions", len(cmd.GetPartitions()),
			"answered", len(found.AnsweredNodes), "without", strings.Join(restored.GetAcceptedMissing(), ","))
	}
	return err
}

// warnOfUncertainSettings asks the operator to check settings of unknown age. The status shows the event as a warning.
func (l *leader) warnOfUncertainSettings(f *adopt.Result) error {
	if f.SettingsWarning == "" {
		return nil
	}
	l.cfg.Logger.Warn(f.SettingsWarning)
	if f.Table.Settings.Level < clusterlevel.Concerns {
		return nil
	}
	_, err := l.propose("note_events", &kringv1.CoordinatorCommand{Command: &kringv1.CoordinatorCommand_NoteEvents{
		NoteEvents: &kringv1.NoteEventsCommand{Events: []*kringv1.Event{{Type: kringv1.Event_TYPE_SETTINGS, Text: f.SettingsWarning}}},
	}})
	return err
}

// checkForeignCoordinators returns a message for operators if other coordinators may still decide for this cluster, because they
// were not lost after all. While any of them runs, the leader does not ask the nodes. A node that answers no longer
// accepts the decisions of the other coordinators.
func (l *leader) checkForeignCoordinators() (string, error) {
	servers, err := l.consensus.Servers()
	if err != nil {
		return "", err
	}
	others := foreignCoordinators(servers, l.gossipCoordinators())
	if len(others) == 0 {
		return "", nil
	}
	return "the end of " + strings.Join(others, ", ") + ": these coordinators were restored, and others that hold data are alive; stop those for " +
		"good, or, if most of them were never lost, stop the restored ones and delete their directories", nil
}

// foreignCoordinators returns the live coordinators with data that are not in servers. It also returns the servers whose id is
// used by two live processes. It is a pure function.
func foreignCoordinators(servers []raft.Server, seen map[string]gossip.Member) []string {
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

// collectNodeRecords requests the records of the nodes and evaluates them.
func (l *leader) collectNodeRecords(ctx context.Context, restored *kringv1.CoordinatorSnapshot_Restored) (*adopt.Result, error) {
	s := l.fsm.cloneState()
	e := &adopt.Evidence{
		ClusterID: s.Table.Settings.ClusterID, BaseTable: s.Table, Overrides: s.Overrides, RetiredStores: map[ring.StoreID]bool{},
		AcceptedMissing: map[ring.NodeID]bool{},
	}
	for id := range s.Retired {
		e.RetiredStores[id] = true
	}
	for _, id := range restored.GetAcceptedMissing() {
		e.AcceptedMissing[ring.NodeID(id)] = true
	}
	seeds := map[string]bool{}
	for _, m := range l.cfg.Gossip.Members() {
		if m.Role == gossip.RoleNode && m.Alive && m.GRPCAddress != "" {
			e.Alive = append(e.Alive, ring.NodeID(m.ID))
			seeds[m.GRPCAddress] = true
		}
	}
	ctx, cancel := context.WithTimeout(ctx, 4*recordsTimeout)
	defer cancel()
	// Every later leader has the applied entries in its log, so its partition maps have higher versions. It may lack
	// the end of this log.
	fetcher := &recordsFetcher{dialOptions: l.connections.options, tableVersionFloor: l.consensus.AppliedIndex(), clusterID: e.ClusterID}
	if err := e.FetchRecords(fetcher.fetchFunc(ctx), seeds); err != nil {
		return nil, err
	}
	found := e.Reconcile()
	found.CheckVersion(l.consensus.LastIndex())
	return found, nil
}

// recordsFetcher asks nodes for their records.
type recordsFetcher struct {
	dialOptions       []grpc.DialOption
	tableVersionFloor uint64 // see GetRecordsRequest; 0: the caller decides nothing
	clusterID         string // see GetRecordsRequest
}

// fetchFunc returns a function that asks nodes until ctx ends.
func (f *recordsFetcher) fetchFunc(ctx context.Context) adopt.FetchFunc {
	return func(addresses map[string]bool, table bool) map[string]*adopt.Records {
		return f.fetchAll(ctx, addresses, table)
	}
}

// fetchAll returns the records of the nodes that answered, by address. The caller decides whether a missing answer
// matters.
func (f *recordsFetcher) fetchAll(ctx context.Context, addresses map[string]bool, table bool) map[string]*adopt.Records {
	var mu sync.Mutex
	out := map[string]*adopt.Records{}
	var asking sync.WaitGroup
	slots := make(chan struct{}, maxConcurrentRecordFetches)
	for address := range addresses {
		if address == "" {
			continue
		}
		slots <- struct{}{}
		asking.Go(func() {
			defer func() { <-slots }()
			if r, err := f.fetchOne(ctx, address, table); err == nil {
				mu.Lock()
				defer mu.Unlock()
				out[address] = r
			}
		})
	}
	asking.Wait()
	return out
}

func (f *recordsFetcher) fetchOne(ctx context.Context, address string, table bool) (_ *adopt.Records, err error) {
	all := append(codec.DialOptions(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	conn, err := grpc.NewClient("passthrough:///"+address, append(all, f.dialOptions...)...)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, conn.Close()) }()
	ctx, cancel := context.WithTimeout(ctx, recordsTimeout)
	defer cancel()
	resp, err := kringv1.NewRecordsServiceClient(conn).GetRecords(ctx, &kringv1.GetRecordsRequest{
		WithTable: table, TablesAbove: f.tableVersionFloor, ClusterId: f.clusterID,
	})
	if err != nil {
		return nil, kverr.FromGRPC(err)
	}
	return adopt.DecodeRecords(resp)
}

// checkCanPropose returns an error unless checkKnowsCluster passes, and the cluster level is at the floor. Calls that
// make decisions or return them check it first.
func (c *Coordinator) checkCanPropose() error {
	if err := checkKnowsCluster(c); err != nil {
		return err
	}
	return checkAtFloor(c)
}

// checkKnowsCluster returns an error if this coordinator does not lead, if it was restored and still waits for the
// nodes, or if a new cluster has no settings yet.
func checkKnowsCluster(c *Coordinator) error {
	if err := c.checkLeading(); err != nil {
		return err
	}
	if c.fsm.pendingRestore() != nil {
		return kverr.Retry(kverr.Unavailable, adoptInterval, c.waitReasonText())
	}
	if c.mapFeed.table().Settings.ClusterID == "" {
		return kverr.Retry(kverr.Unavailable, leaderTickInterval, "the cluster has no id yet: ask again")
	}
	return nil
}

func (s server) AcceptMissing(ctx context.Context, req *kringv1.AcceptMissingRequest) (*kringv1.AcceptMissingResponse, error) {
	return runOperatorChange(ctx, s.Coordinator, "AcceptMissing", req, s.acceptMissingNodes, peerClient.AcceptMissing)
}

// acceptMissingNodes records that an operator accepts nodes as missing. It runs only on the leader.
func (c *Coordinator) acceptMissingNodes(_ context.Context, req *kringv1.AcceptMissingRequest) (*kringv1.AcceptMissingResponse, error) {
	if err := c.checkLeading(); err != nil {
		return nil, err
	}
	if err := c.checkNodesAwaited(req.GetNodeIds()); err != nil {
		return nil, err
	}
	if _, err := c.proposeIdempotent("accept_missing", &kringv1.CoordinatorCommand{Command: &kringv1.CoordinatorCommand_AcceptMissing{
		AcceptMissing: &kringv1.AcceptMissingCommand{NodeIds: req.GetNodeIds()},
	}}); err != nil {
		return nil, err
	}
	c.cfg.Logger.Warn("continues without the records of nodes", "nodes", req.GetNodeIds())
	return &kringv1.AcceptMissingResponse{}, nil
}

// checkNodesAwaited refuses nodes that the coordinators do not wait for. Either the operator mistyped an id, or the node has
// answered in the meantime.
func (c *Coordinator) checkNodesAwaited(ids []string) error {
	restored := c.fsm.pendingRestore()
	awaited := c.awaitedNodes.Load()
	switch {
	case len(ids) == 0 || len(ids) > ring.MaxMembers:
		return kverr.New(kverr.BadRequest, "name the nodes not to wait for")
	case restored == nil:
		return nil // the state refuses the command
	case awaited == nil:
		return kverr.Retry(kverr.Unavailable, adoptInterval, "the nodes are being asked what they follow: ask again")
	}
	for _, id := range ids {
		if !slices.Contains(*awaited, ring.NodeID(id)) && !slices.Contains(restored.GetAcceptedMissing(), id) {
			return kverr.Newf(kverr.BadRequest, "the coordinators do not wait for %s, but for %s", id, c.waitReasonText())
		}
	}
	return nil
}
