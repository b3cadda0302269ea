package gateway

import (
	"bytes"
	"context"
	"encoding/json"
	"slices"
	"sync"
	"time"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

const (
	watchCollect = 250 * time.Millisecond // how long changes of the partition map are collected
	watchEvery   = time.Second            // between two requests for the state of the members
)

// watchParts are the names of the parts of the state in JSON. Each part has the content of the call with that name.
var watchParts = [...]string{"cluster", "members", "rebalance", "operations"}

// watchState is the state that all streams send. Each stream works with a copy.
type watchState struct {
	table *ring.Table // nil until the cluster has formed
	round uint64      // counts the requests for parts
	at    time.Time   // when the newest round ended
	parts [len(watchParts)]watchPart
}

type watchPart struct {
	data    []byte // JSON; null if unknown
	version uint64 // the round that changed it; 0: none yet
}

// watchSource keeps the state for all streams of a gateway. One goroutine refreshes it while at least one stream is
// open. The field gateway must be set before use.
type watchSource struct {
	gateway *Gateway

	readers sync.Mutex // guards streams, cancel and ended
	streams int
	cancel  context.CancelFunc
	ended   chan struct{}

	mu      sync.Mutex
	state   watchState
	changed chan struct{} // closed and replaced with each new state
	news    watchNews     // the last one that was built, because most streams need the same
}

// enter counts a new stream. The first stream starts refresh.
func (s *watchSource) enter() {
	s.readers.Lock()
	defer s.readers.Unlock()
	s.streams++
	if s.streams > 1 {
		return
	}
	ctx, cancel := context.WithCancel(context.Background()) // refresh may outlast the request that starts it
	s.cancel, s.ended = cancel, make(chan struct{})
	s.mu.Lock()
	s.changed = make(chan struct{})
	s.state = watchState{table: s.formedTable()}
	s.mu.Unlock()
	go func() {
		defer close(s.ended)
		s.refresh(ctx)
	}()
}

// leave removes a stream. The last stream stops refresh and waits until it has returned.
func (s *watchSource) leave() {
	s.readers.Lock()
	defer s.readers.Unlock()
	s.streams--
	if s.streams == 0 {
		s.cancel()
		<-s.ended
	}
}

// newest returns the state, and a channel that is closed when there is a newer one.
func (s *watchSource) newest() (watchState, <-chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.state, s.changed
}

func (s *watchSource) update(change func(*watchState)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change(&s.state)
	close(s.changed)
	s.changed = make(chan struct{})
}

func (s *watchSource) formedTable() *ring.Table {
	if t := s.gateway.config.Client.CoordinatorsTable(); t != nil && t.Formed() {
		return t
	}
	return nil
}

// refresh reads the partition map every watchCollect, and requests the parts every watchEvery. If the members in the
// map change, it requests the parts at once, so that clients see a failure together with its effects.
func (s *watchSource) refresh(ctx context.Context) {
	answers := make(chan [len(watchParts)][]byte, 1)
	asking, due := false, time.Now()
	before, _ := s.newest()
	have := before.table
	ticker := time.NewTicker(watchCollect)
	defer ticker.Stop()
	for {
		if !asking && !time.Now().Before(due) {
			asking, due = true, time.Now().Add(watchEvery)
			go func() { answers <- s.ask(ctx) }()
		}
		select {
		case parts := <-answers:
			asking = false
			s.update(func(state *watchState) { state.take(parts) })
		case <-ticker.C:
		case <-ctx.Done():
			if asking {
				<-answers // ask returns soon after ctx ends
			}
			return
		}
		if t := s.formedTable(); t != nil && t != have {
			if have == nil || !slices.Equal(t.Members, have.Members) {
				due = time.Now()
			}
			have = t
			s.update(func(state *watchState) { state.table = t })
		}
	}
}

// take stores the answers of a new round. Parts that have not changed keep their version, and are not sent again.
func (w *watchState) take(parts [len(watchParts)][]byte) {
	w.round++
	w.at = time.Now()
	for i, data := range parts {
		if w.parts[i].version == 0 || !bytes.Equal(data, w.parts[i].data) {
			w.parts[i] = watchPart{data, w.round}
		}
	}
}

// ask requests all parts from the coordinators at the same time. If no coordinator answers, cluster and members come
// from the partition map, and the other parts are null.
func (s *watchSource) ask(ctx context.Context) [len(watchParts)][]byte {
	ctx, cancel := context.WithTimeout(ctx, coordinatorTimeout)
	defer cancel()
	g := s.gateway
	var parts [len(watchParts)]any
	var asking sync.WaitGroup
	asking.Go(func() {
		response, unreachable := g.config.Client.Cluster(ctx)
		if unreachable == nil {
			parts[0], parts[1] = g.describe(viewCluster(response)), viewMembers(response)
		} else if table := g.config.Client.Table(); table != nil {
			parts[0], parts[1] = g.describe(viewClusterOfTable(table, unreachable)), viewMembersOfTable(table, unreachable)
		}
	})
	asking.Go(func() {
		if response, err := g.config.Control.GetRebalance(ctx); err == nil {
			parts[2] = viewMoves(response)
		}
	})
	asking.Go(func() {
		if response, err := g.config.Control.ListOperations(ctx, &kringv1.ListOperationsRequest{}); err == nil {
			parts[3] = viewOperations(response).Operations
		}
	})
	asking.Wait()
	var out [len(watchParts)][]byte
	for i, part := range parts {
		data, err := json.Marshal(part)
		if err != nil {
			g.log.Error("a part of the cluster's state cannot be sent", "part", watchParts[i], "error", err)
			data = []byte("null")
		}
		out[i] = data
	}
	return out
}
