package view

import (
	"bytes"
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/internal/jsontext"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// CoordinatorTimeout is how long the gateway waits for a coordinator if the request sets no timeout. It is short, so
// that operators soon get an answer from the partition map when all coordinators are unreachable.
const CoordinatorTimeout = 2 * time.Second

const (
	TablePollInterval = 250 * time.Millisecond // how long changes of the partition map are collected
	RefreshInterval   = time.Second            // time between two requests for the state of the members
)

// PartNames are the names of the parts of the state in JSON. Each part has the content of the call with that name.
var PartNames = [...]string{"cluster", "members", "rebalance", "operations"}

// ClusterState is the state that all streams send. Each stream works with a copy.
type ClusterState struct {
	Table     *ring.Table // nil until the cluster has formed
	Round     uint64      // counts the requests for parts
	UpdatedAt time.Time   // the end of the newest round
	Parts     [len(PartNames)]Part
}

// Part is one part of a ClusterState.
type Part struct {
	Data    []byte // JSON; null if unknown
	Version uint64 // the round that changed it; 0: none yet
}

// Coordinators has the calls to the coordinators that a live view needs.
type Coordinators interface {
	ListOperations(ctx context.Context, req *kringv1.ListOperationsRequest) (*kringv1.ListOperationsResponse, error)
	GetRebalance(ctx context.Context) (*kringv1.GetRebalanceResponse, error)
}

// ClusterFeed keeps the state for all streams of a gateway. One goroutine refreshes it while at least one stream is
// open. Set the exported fields before use.
type ClusterFeed struct {
	Client         *core.Client
	Coordinators   Coordinators
	Log            *slog.Logger
	AddGatewayInfo func(api.Cluster) api.Cluster // adds what only this gateway knows

	streamsMu   sync.Mutex // guards streams, cancel and refreshDone
	streams     int
	cancel      context.CancelFunc
	refreshDone chan struct{}

	mu             sync.Mutex
	state          ClusterState
	changed        chan struct{} // closed and replaced with each new state
	lastTableEvent tableEvent    // the last one that was built, because most streams need the same
}

// Subscribe counts a new stream. The first stream starts refreshLoop.
func (f *ClusterFeed) Subscribe() {
	f.streamsMu.Lock()
	defer f.streamsMu.Unlock()
	f.streams++
	if f.streams > 1 {
		return
	}
	ctx, cancel := context.WithCancel(context.Background()) // refreshLoop may outlast the request that starts it
	f.cancel, f.refreshDone = cancel, make(chan struct{})
	f.mu.Lock()
	f.changed = make(chan struct{})
	f.state = ClusterState{Table: f.formedTable()}
	f.mu.Unlock()
	go func() {
		defer close(f.refreshDone)
		f.refreshLoop(ctx)
	}()
}

// Unsubscribe removes a stream. The last stream stops refreshLoop and waits until it has returned.
func (f *ClusterFeed) Unsubscribe() {
	f.streamsMu.Lock()
	defer f.streamsMu.Unlock()
	f.streams--
	if f.streams == 0 {
		f.cancel()
		<-f.refreshDone
	}
}

// Streams returns the number of open streams.
func (f *ClusterFeed) Streams() int {
	f.streamsMu.Lock()
	defer f.streamsMu.Unlock()
	return f.streams
}

// Newest returns the state, and a channel that is closed when there is a newer one.
func (f *ClusterFeed) Newest() (ClusterState, <-chan struct{}) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.state, f.changed
}

func (f *ClusterFeed) update(change func(*ClusterState)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	change(&f.state)
	close(f.changed)
	f.changed = make(chan struct{})
}

func (f *ClusterFeed) formedTable() *ring.Table {
	if t := f.Client.CoordinatorsTable(); t != nil && t.Formed() {
		return t
	}
	return nil
}

// refreshLoop reads the partition map every TablePollInterval, and requests the parts every RefreshInterval. If the members in the
// map change, it requests the parts at once, so that clients see a failure together with its effects.
func (f *ClusterFeed) refreshLoop(ctx context.Context) {
	answers := make(chan [len(PartNames)][]byte, 1)
	asking, due := false, time.Now()
	before, _ := f.Newest()
	have := before.Table
	ticker := time.NewTicker(TablePollInterval)
	defer ticker.Stop()
	for {
		if !asking && !time.Now().Before(due) {
			asking, due = true, time.Now().Add(RefreshInterval)
			go func() { answers <- f.fetchParts(ctx) }()
		}
		select {
		case parts := <-answers:
			asking = false
			f.update(func(state *ClusterState) { state.applyParts(parts) })
		case <-ticker.C:
		case <-ctx.Done():
			if asking {
				<-answers // fetchParts returns soon after ctx ends
			}
			return
		}
		if t := f.formedTable(); t != nil && t != have {
			if have == nil || !slices.Equal(t.Members, have.Members) {
				due = time.Now()
			}
			have = t
			f.update(func(state *ClusterState) { state.Table = t })
		}
	}
}

// applyParts stores the answers of a new round. Parts that have not changed keep their version, and are not sent again.
func (s *ClusterState) applyParts(parts [len(PartNames)][]byte) {
	s.Round++
	s.UpdatedAt = time.Now()
	for i, data := range parts {
		if s.Parts[i].Version == 0 || !bytes.Equal(data, s.Parts[i].Data) {
			s.Parts[i] = Part{data, s.Round}
		}
	}
}

// fetchParts requests all parts from the coordinators at the same time. If no coordinator answers, cluster and members come
// from the partition map, and the other parts are null.
func (f *ClusterFeed) fetchParts(ctx context.Context) [len(PartNames)][]byte {
	ctx, cancel := context.WithTimeout(ctx, CoordinatorTimeout)
	defer cancel()
	var parts [len(PartNames)]any
	var asking sync.WaitGroup
	asking.Go(func() {
		response, unreachable := f.Client.Cluster(ctx)
		if unreachable == nil {
			cluster := f.AddGatewayInfo(Cluster(response))
			parts[0], parts[1] = cluster, LabeledMembers(response, &cluster)
		} else if table := f.Client.Table(); table != nil {
			parts[0], parts[1] = f.AddGatewayInfo(ClusterOfTable(table, unreachable)), MembersOfTable(table, unreachable)
		}
	})
	asking.Go(func() {
		if response, err := f.Coordinators.GetRebalance(ctx); err == nil {
			parts[2] = Rebalance(response)
		}
	})
	asking.Go(func() {
		if response, err := f.Coordinators.ListOperations(ctx, &kringv1.ListOperationsRequest{}); err == nil {
			parts[3] = Operations(response).Operations
		}
	})
	asking.Wait()
	var out [len(PartNames)][]byte
	for i, part := range parts {
		data, err := jsontext.Marshal(part)
		if err != nil {
			f.Log.Error("a part of the cluster's state cannot be sent", "part", PartNames[i], "error", err)
			data = []byte("null")
		}
		out[i] = data
	}
	return out
}
