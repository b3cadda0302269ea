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
	Client         core.Cluster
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
func (s *ClusterFeed) Subscribe() {
	s.streamsMu.Lock()
	defer s.streamsMu.Unlock()
	s.streams++
	if s.streams > 1 {
		return
	}
	ctx, cancel := context.WithCancel(context.Background()) // refreshLoop may outlast the request that starts it
	s.cancel, s.refreshDone = cancel, make(chan struct{})
	s.mu.Lock()
	s.changed = make(chan struct{})
	s.state = ClusterState{Table: s.formedTable()}
	s.mu.Unlock()
	go func() {
		defer close(s.refreshDone)
		s.refreshLoop(ctx)
	}()
}

// Unsubscribe removes a stream. The last stream stops refreshLoop and waits until it has returned.
func (s *ClusterFeed) Unsubscribe() {
	s.streamsMu.Lock()
	defer s.streamsMu.Unlock()
	s.streams--
	if s.streams == 0 {
		s.cancel()
		<-s.refreshDone
	}
}

// Streams returns the number of open streams.
func (s *ClusterFeed) Streams() int {
	s.streamsMu.Lock()
	defer s.streamsMu.Unlock()
	return s.streams
}

// Newest returns the state, and a channel that is closed when there is a newer one.
func (s *ClusterFeed) Newest() (ClusterState, <-chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.state, s.changed
}

func (s *ClusterFeed) update(change func(*ClusterState)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change(&s.state)
	close(s.changed)
	s.changed = make(chan struct{})
}

func (s *ClusterFeed) formedTable() *ring.Table {
	if t := s.Client.CoordinatorsTable(); t != nil && t.Formed() {
		return t
	}
	return nil
}

// refreshLoop reads the partition map every TablePollInterval, and requests the parts every RefreshInterval. If the members in the
// map change, it requests the parts at once, so that clients see a failure together with its effects.
func (s *ClusterFeed) refreshLoop(ctx context.Context) {
	answers := make(chan [len(PartNames)][]byte, 1)
	asking, due := false, time.Now()
	before, _ := s.Newest()
	have := before.Table
	ticker := time.NewTicker(TablePollInterval)
	defer ticker.Stop()
	for {
		if !asking && !time.Now().Before(due) {
			asking, due = true, time.Now().Add(RefreshInterval)
			go func() { answers <- s.fetchParts(ctx) }()
		}
		select {
		case parts := <-answers:
			asking = false
			s.update(func(state *ClusterState) { state.applyParts(parts) })
		case <-ticker.C:
		case <-ctx.Done():
			if asking {
				<-answers // fetchParts returns soon after ctx ends
			}
			return
		}
		if t := s.formedTable(); t != nil && t != have {
			if have == nil || !slices.Equal(t.Members, have.Members) {
				due = time.Now()
			}
			have = t
			s.update(func(state *ClusterState) { state.Table = t })
		}
	}
}

// applyParts stores the answers of a new round. Parts that have not changed keep their version, and are not sent again.
func (w *ClusterState) applyParts(parts [len(PartNames)][]byte) {
	w.Round++
	w.UpdatedAt = time.Now()
	for i, data := range parts {
		if w.Parts[i].Version == 0 || !bytes.Equal(data, w.Parts[i].Data) {
			w.Parts[i] = Part{data, w.Round}
		}
	}
}

// fetchParts requests all parts from the coordinators at the same time. If no coordinator answers, cluster and members come
// from the partition map, and the other parts are null.
func (s *ClusterFeed) fetchParts(ctx context.Context) [len(PartNames)][]byte {
	ctx, cancel := context.WithTimeout(ctx, CoordinatorTimeout)
	defer cancel()
	var parts [len(PartNames)]any
	var asking sync.WaitGroup
	asking.Go(func() {
		response, unreachable := s.Client.Cluster(ctx)
		if unreachable == nil {
			cluster := s.AddGatewayInfo(Cluster(response))
			parts[0], parts[1] = cluster, LabeledMembers(response, &cluster)
		} else if table := s.Client.Table(); table != nil {
			parts[0], parts[1] = s.AddGatewayInfo(ClusterOfTable(table, unreachable)), MembersOfTable(table, unreachable)
		}
	})
	asking.Go(func() {
		if response, err := s.Coordinators.GetRebalance(ctx); err == nil {
			parts[2] = Rebalance(response)
		}
	})
	asking.Go(func() {
		if response, err := s.Coordinators.ListOperations(ctx, &kringv1.ListOperationsRequest{}); err == nil {
			parts[3] = Operations(response).Operations
		}
	})
	asking.Wait()
	var out [len(PartNames)][]byte
	for i, part := range parts {
		data, err := jsontext.Marshal(part)
		if err != nil {
			s.Log.Error("a part of the cluster's state cannot be sent", "part", PartNames[i], "error", err)
			data = []byte("null")
		}
		out[i] = data
	}
	return out
}
