package store

import (
	"sync"
	"time"
)

// ingestEvery is the time between two ingestions while several installs are in progress.
const ingestEvery = 100 * time.Millisecond

// ingester lets installs that finish at about the same time share one ingestion. An ingestion and its record in the synced file
// take four syncs, which cost more than the data of a small copy.
type ingester struct {
	ingest func(paths []string) error

	mu     sync.Mutex
	open   *ingestion // accepts more tables; nil: there is none
	last   time.Time  // when the last one began
	shared bool       // it had several installs, so more are likely to follow
}

type ingestion struct {
	paths    []string
	installs int
	done     chan struct{} // closed when err is set
	err      error
}

// add returns when the tables are ingested. alone means that no other install is in progress. An error is that of all
// installs of the ingestion.
func (g *ingester) add(paths []string, alone bool) error {
	g.mu.Lock()
	in, first := g.open, g.open == nil
	if first {
		in = &ingestion{done: make(chan struct{})}
		g.open = in
	}
	in.paths, in.installs = append(in.paths, paths...), in.installs+1
	wait := time.Until(g.last.Add(ingestEvery))
	if alone && !g.shared {
		wait = 0
	}
	g.mu.Unlock()
	if first {
		time.Sleep(wait)
		g.mu.Lock()
		g.open, g.last, g.shared = nil, time.Now(), in.installs > 1
		g.mu.Unlock()
		in.err = g.ingest(in.paths)
		close(in.done)
	}
	<-in.done
	return in.err
}
