package scenarios

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/kringdb/kring/bench"
	"github.com/kringdb/kring/internal/acked"
	"github.com/kringdb/kring/proto/kverr"
)

// ackedWrites keeps the highest acknowledged version of every key that the load wrote. It cannot check the bytes of
// every write, but it checks every version: a lost write leaves its key at a lower version.
type ackedWrites struct {
	mu       sync.Mutex
	versions map[string]uint64
	removed  map[string]bool // keys that may be absent, because a delete or a TTL was sent
	writes   atomic.Uint64
}

func newAckedWrites() *ackedWrites {
	return &ackedWrites{versions: make(map[string]uint64), removed: make(map[string]bool)}
}

// observe records an acknowledged write. It serves as bench.Config.Observe.
func (a *ackedWrites) observe(o bench.Observation) {
	if o.Kind == bench.OpDelete || o.Kind == bench.OpPutTTL {
		a.mu.Lock()
		a.removed[string(o.Key)] = true
		a.mu.Unlock()
	}
	if o.Err != nil || !o.Kind.Mutates() || o.Version == 0 {
		return
	}
	a.writes.Add(1)
	a.mu.Lock()
	defer a.mu.Unlock()
	if o.Version > a.versions[string(o.Key)] {
		a.versions[string(o.Key)] = o.Version
	}
}

const (
	auditWorkers    = 32
	auditAttempts   = 20
	auditRetryDelay = 250 * time.Millisecond
	maxFindings     = 20
)

// audit reads every written key. A key counts as lost if it is missing, older than acknowledged, wrong or unreadable.
func (a *ackedWrites) audit(
	ctx context.Context, target bench.Target, check func(key, value []byte) error,
) (lost uint64, findings []string, err error) {
	reading, ctx := errgroup.WithContext(ctx)
	reading.SetLimit(auditWorkers)
	var mu sync.Mutex
	for key, version := range a.versions {
		reading.Go(func() error {
			read, err := readBack(ctx, target, []byte(key))
			if ctx.Err() != nil {
				return fmt.Errorf("the audit was cut short: %w", ctx.Err())
			}
			found := acked.ReadResult{Err: err, Absent: kverr.CodeOf(err) == kverr.NotFound, Version: read.Version}
			if found.Absent && a.removed[key] {
				return nil
			}
			if err == nil {
				found.ValueErr = check([]byte(key), read.Value)
			}
			if _, what := acked.Classify(acked.Write{Outcome: acked.Acknowledged, Version: version}, found); what != "" {
				mu.Lock()
				defer mu.Unlock()
				lost++
				if len(findings) < maxFindings {
					findings = append(findings, fmt.Sprintf("key %q: %s", key, what))
				}
			}
			return nil
		})
	}
	err = reading.Wait()
	return lost, findings, err //nolint:wrapcheck // our own function's
}

// readBack reads key, and retries after retryable errors.
func readBack(ctx context.Context, target bench.Target, key []byte) (bench.Read, error) {
	for attempt := 1; ; attempt++ {
		read, err := target.Get(ctx, key, nil)
		if err == nil || attempt == auditAttempts || !kverr.Retryable(kverr.CodeOf(err)) {
			return read, err
		}
		timer := time.NewTimer(auditRetryDelay)
		select {
		case <-timer.C:
		case <-ctx.Done():
			timer.Stop()
			return read, err
		}
	}
}
