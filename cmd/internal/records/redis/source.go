// Package redis reads a running Redis or Valkey, or all primaries of a Redis Cluster, and turns its keys into records.
//
// It sends SCAN and the reading commands of each type, so it needs neither replication nor a particular version. The result is no
// snapshot: it has each key that existed all the time, in one state of that time, or it names the key as changing.
package redis

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/time/rate"

	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/cmd/internal/records"
	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/internal/glob"
	"github.com/kringdb/kring/internal/wording"
)

// databaseCount is the number of databases at Kring's Redis port.
const databaseCount = 16

// Source is a server or a cluster that is read. It is for one goroutine.
type Source struct {
	Address
	TLSConfig *tls.Config   // required with Address.TLS
	Prefix    string        // added to each key, within its database
	MaxValue  int           // bytes of a string or an element
	Rate      int           // keys and elements in a second; 0: no limit
	Timeout   time.Duration // limits the wait for an answer, and the time without progress
	Notice    func(text string)
	// Match has patterns of Redis. If it has any, only the keys that match one of them belong to the source.
	Match []string
	// RequireCurrent says that the primary of a replica must confirm that the replica has all its writes.
	RequireCurrent bool
	// ClusterClockOffset is how far the clock of Kring is ahead of this machine's.
	ClusterClockOffset time.Duration

	limiter          *rate.Limiter
	everReached      bool
	reportedKeyCount bool
	nodes            []string        // the nodes of its cluster
	unservedSlots    int64           // slots of its cluster that have no primary
	loadProgress     string          // how far a server has loaded its keys
	sentNotices      map[string]bool // notices, and servers whose clock was named
}

// Sink gets what is read. An error of a function ends the reading.
type Sink struct {
	OnRecord   func(records.Record) error // nil: the source is only checked, and its strings are not read
	OnOmission func(records.Omission) error
	// OnProgress is called after each step and after each large collection, with the number of new keys that fit.
	OnProgress func(keys int) error
}

// position says how far a source is read, so that the reading continues there after an error.
type position struct {
	cursors map[string]string // keyed by primary.scanID; "0": the scan is complete
	writes  map[string]string // primary.writeCounter at the beginning, by the primary's address
	// large has hashes of the large collections that are complete in the current step, which can have a thousand.
	large []uint64
}

const (
	endCursor = "0"
	// definitionsScanID stands in position.cursors for all that is no key.
	definitionsScanID = "definitions"
)

// Reading is the result of Read.
type Reading struct {
	Change Change // whether the source has changed during the reading

	writes map[string]string // as in position
}

// localError is an error that is not the source's. No retry helps, although it may wrap an error of the network.
type localError struct{ error }

func (e localError) Unwrap() error { return e.error }

func wrapLocalError(err error) error {
	if err == nil {
		return nil
	}
	return localError{err}
}

// Read passes all keys to a sink. It waits while the source fails. If a server restarts, or if its slots change,
// Read begins that server's keys again.
func (s *Source) Read(ctx context.Context, to Sink) (Reading, error) {
	r := &readRun{Source: s, sink: to, position: position{cursors: map[string]string{}}}
	if s.Rate > 0 && s.limiter == nil {
		s.limiter = rate.NewLimiter(rate.Limit(s.Rate), s.batchSize())
	}
	err := s.retry(ctx, func() (complete, progressed bool, err error) {
		r.progressed = false
		complete, err = r.runPendingScans(ctx)
		return complete, r.progressed, err
	})
	return Reading{Change: r.sourceChange, writes: r.position.writes}, err
}

// retry repeats try until it is complete. After temporary errors, it ends when Timeout has passed without progress.
func (s *Source) retry(ctx context.Context, try func() (complete, progressed bool, err error)) error {
	if s.sentNotices == nil {
		s.sentNotices = map[string]bool{}
	}
	for retries, first := rest.NewRetrier(s.Timeout), true; ; first = false {
		loaded := s.loadProgress
		complete, progressed, err := try()
		if progressed || s.loadProgress != loaded {
			retries.RecordSuccess()
		}
		own, isLocal := errors.AsType[localError](err)
		switch {
		case complete:
			return nil
		case isLocal:
			return own.error
		case err == nil && ctx.Err() == nil:
		case ctx.Err() == nil && isTransient(err) && (s.everReached || isServerError(err)) && retries.WaitForRetry(ctx):
			if (first || progressed) && !errors.Is(err, errLoading) {
				s.Notice(fmt.Sprintf("reading the source again after an error: %v", err))
			}
		case ctx.Err() != nil:
			return exit.ErrInterrupted
		default:
			return s.explainError(err)
		}
	}
}

func (s *Source) notifyOnce(text string) {
	if !s.sentNotices[text] {
		s.sentNotices[text] = true
		s.Notice(text)
	}
}

// readRun is one call of Read.
type readRun struct {
	*Source
	sink         Sink
	position     position
	progressed   bool // there was progress since the last round
	sourceChange Change
}

// runPendingScans runs the scans that are not complete. The reading is complete after a round that finds none.
func (r *readRun) runPendingScans(ctx context.Context) (complete bool, err error) {
	all, err := r.discoverPrimaries(ctx)
	if err != nil {
		return false, err
	}
	writes, keys := writeCountersOf(all), int64(0)
	for _, p := range all {
		for _, n := range p.keyCounts {
			keys += n
		}
	}
	if r.position.writes == nil {
		r.position.writes = writes
	}
	r.sourceChange = r.compareWriteCounters(r.position.writes, writes)
	if !r.reportedKeyCount {
		r.reportedKeyCount = true
		r.Notice(fmt.Sprintf("the source has %s on %s", wording.Plural(int(keys), "key"), wording.Plural(len(all), "server")))
	}
	if r.position.cursors[definitionsScanID] != endCursor {
		if err := r.checkDefinitions(ctx, all[0]); err != nil {
			return false, err
		}
	}
	complete = true
	for _, p := range all {
		for _, database := range slices.Sorted(maps.Keys(p.keyCounts)) {
			if r.position.cursors[p.scanID(database)] == endCursor {
				continue
			}
			complete = false
			if err := r.scan(ctx, p, database); err != nil {
				return false, err
			}
		}
	}
	return complete, nil
}

// finishStep ends a step. A step that fails is repeated, so its omissions wait until here.
func (r *readRun) finishStep(id, cursor string, keys int, omissions []records.Omission) error {
	for _, o := range omissions {
		if err := r.sink.OnOmission(o); err != nil {
			return wrapLocalError(err)
		}
	}
	r.position.cursors[id], r.position.large = cursor, nil
	return r.reportProgress(keys)
}

// reportProgress passes the number of new keys to the sink.
func (r *readRun) reportProgress(keys int) error {
	r.progressed = true
	return wrapLocalError(r.sink.OnProgress(keys))
}

// checkDefinitions finds slots without a primary, functions and search indexes. All primaries of a cluster have the same.
func (r *readRun) checkDefinitions(ctx context.Context, p *primary) error {
	var omissions []records.Omission
	if r.unservedSlots > 0 {
		omissions = append(omissions, records.Omission{
			What: wording.Plural(int(r.unservedSlots), "slot") + " of the Redis Cluster", Why: "no primary serves them, so their keys cannot be read",
		})
	}
	if len(r.Match) > 0 { // the user has asked only for keys
		return r.finishStep(definitionsScanID, endCursor, 0, omissions)
	}
	c := r.connect(ctx, p.address, 0)
	defer c.close()
	for _, kind := range []struct {
		command   []any
		name, why string
	}{
		{[]any{"function", "list"}, "function library", "Kring has no functions; use scripts with EVAL"},
		{[]any{"ft._list"}, "search index", "Kring has no modules"},
	} {
		list, err := c.do(ctx, kind.command...).Slice()
		switch {
		case isUnknownCommand(err):
		case isServerError(err) && !isTransient(err):
			r.notifyOnce(fmt.Sprintf("cannot check whether the source has a %s: %v", kind.name, err))
		case err != nil:
			return err
		}
		for _, name := range list {
			if library, ok := name.([]any); ok {
				name = fieldsOf(library)["library_name"]
			}
			omissions = append(omissions, records.Omission{What: fmt.Sprintf("%s %q", kind.name, name), Why: kind.why})
		}
	}
	return r.finishStep(definitionsScanID, endCursor, 0, omissions)
}

// databasePrefix begins the stored keys of a database.
func databasePrefix(database int) string {
	if database == 0 {
		return ""
	}
	return records.ReservedPrefix + strconv.Itoa(database) + "/"
}

func keyName(database int, key string) string {
	if database == 0 {
		return records.KeyName(key)
	}
	return records.KeyName(key) + " in database " + strconv.Itoa(database)
}

// matchesKey reports whether a key belongs to the source.
func (s *Source) matchesKey(key string) bool {
	return len(s.Match) == 0 || slices.ContainsFunc(s.Match, func(pattern string) bool { return glob.Match(pattern, key) })
}

// StoredPrefixes returns prefixes that reach all keys that an import of the source could store. No key has two of them.
func (s *Source) StoredPrefixes() []string {
	patterns := s.Match
	if len(patterns) == 0 {
		patterns = []string{"*"}
	}
	var all, distinct []string
	for database := range databaseCount {
		for _, pattern := range patterns {
			if s.Database == AllDatabases || s.Database == database {
				all = append(all, databasePrefix(database)+s.Prefix+glob.LiteralPrefix(pattern))
			}
		}
	}
	slices.Sort(all)
	for _, prefix := range all {
		if len(distinct) == 0 || !strings.HasPrefix(prefix, distinct[len(distinct)-1]) {
			distinct = append(distinct, prefix)
		}
	}
	return distinct
}

// SourceKeyName returns the name in the source of a stored key. It returns "" if no import of the source could store that key.
func (s *Source) SourceKeyName(stored string) string {
	for database := range databaseCount {
		key, found := strings.CutPrefix(stored, databasePrefix(database)+s.Prefix)
		if found && s.matchesKey(key) && (s.Database == AllDatabases || s.Database == database) &&
			(database > 0 || !strings.HasPrefix(stored, records.ReservedPrefix)) {
			return keyName(database, key)
		}
	}
	return ""
}
