package store

import (
	"sync"
	"time"
)

const (
	maxTablesPerIngestion = 64 // unless one caller has more
	maxIngestPause        = time.Second
)

// ingester lets installs that finish at about the same time share one ingestion. An ingestion and its record in the synced file
// take four syncs, which cost more than the data of a small copy.
//
// During an ingestion, Pebble completes no write, and a second ingestion waits in a busy loop. So ingestions are small and run one
// at a time. After each, writes get as much time as it took.
type ingester struct {
	ingest func(paths []string) error

	mu     sync.Mutex
	newest *ingestion // nil: there was none
}

type ingestion struct {
	paths         []string
	startedAt     time.Time     // zero: it accepts tables until it is full
	done          chan struct{} // closed when err and nextAllowedAt are set
	nextAllowedAt time.Time     // the next ingestion does not begin earlier
	err           error
}

// add returns when the tables are ingested. An error is that of all installs of the ingestion.
func (i *ingester) add(paths []string) error {
	i.mu.Lock()
	previous := i.newest
	first := previous == nil || !previous.startedAt.IsZero() || len(previous.paths)+len(paths) > maxTablesPerIngestion
	if first {
		i.newest = &ingestion{done: make(chan struct{})}
	}
	in := i.newest
	in.paths = append(in.paths, paths...)
	i.mu.Unlock()
	if first {
		i.run(in, previous)
	}
	<-in.done
	return in.err
}

// run ingests after the previous ingestion, which may be nil.
func (i *ingester) run(in, previous *ingestion) {
	if previous != nil {
		<-previous.done
		time.Sleep(time.Until(previous.nextAllowedAt))
	}
	i.mu.Lock()
	in.startedAt = time.Now()
	i.mu.Unlock()
	in.err = i.ingest(in.paths)
	in.nextAllowedAt = time.Now().Add(min(time.Since(in.startedAt), maxIngestPause))
	close(in.done)
}
