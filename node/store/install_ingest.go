package store

import (
	"sync"
	"time"
)

const (
	// ingestInterval separates two ingestions that are not full, while several installs are in progress.
	ingestInterval          = 100 * time.Millisecond
	maxInstallsPerIngestion = 8
	maxIngestPause          = time.Second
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
	installCount  int
	startedAt     time.Time     // zero: it accepts tables until it is full
	full          chan struct{} // closed by the last install that fits
	done          chan struct{} // closed when err and nextAllowedAt are set
	nextAllowedAt time.Time     // the next ingestion does not begin earlier
	err           error
}

// add returns when the tables are ingested. alone means that no other install is in progress. An error is that of all
// installs of the ingestion.
func (i *ingester) add(paths []string, alone bool) error {
	i.mu.Lock()
	previous := i.newest
	first := previous == nil || !previous.startedAt.IsZero() || previous.installCount == maxInstallsPerIngestion
	if first {
		i.newest = &ingestion{full: make(chan struct{}), done: make(chan struct{})}
	}
	in := i.newest
	in.paths, in.installCount = append(in.paths, paths...), in.installCount+1
	if in.installCount == maxInstallsPerIngestion {
		close(in.full)
	}
	i.mu.Unlock()
	if first {
		in.awaitTurn(previous, alone)
		i.run(in)
	}
	<-in.done
	return in.err
}

// awaitTurn waits for the previous ingestion, which may be nil, and for more installs if any are likely to follow.
func (in *ingestion) awaitTurn(previous *ingestion, alone bool) {
	if previous == nil {
		return
	}
	<-previous.done
	time.Sleep(time.Until(previous.nextAllowedAt))
	if alone && previous.installCount == 1 {
		return
	}
	select {
	case <-in.full:
	case <-time.After(time.Until(previous.startedAt.Add(ingestInterval))):
	}
}

func (i *ingester) run(in *ingestion) {
	i.mu.Lock()
	in.startedAt = time.Now()
	i.mu.Unlock()
	in.err = i.ingest(in.paths)
	in.nextAllowedAt = time.Now().Add(min(time.Since(in.startedAt), maxIngestPause))
	close(in.done)
}
