// Package redis reads a running Redis or Valkey, or all primaries of a Redis Cluster, and turns its keys into records.
//
// It sends SCAN and the reading commands of each type, so it needs neither replication nor a particular version. The result is no
// snapshot: it has each key that existed all the time with the same type, in a state of that time.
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
	"github.com/kringdb/kring/internal/wording"
)

// databases is the number of databases at Kring's Redis port.
const databases = 16

// Source is a server or a cluster that is read. It is for one goroutine.
type Source struct {
	Address
	TLSConfig *tls.Config   // required with Address.TLS
	Prefix    string        // added to each key, within its database
	MaxValue  int           // bytes of a string or an element
	Rate      int           // keys and elements in a second; 0: no limit
	Timeout   time.Duration // of an answer, and of the time without progress
	Notice    func(text string)

	limiter *rate.Limiter
	reached bool            // it has answered once
	counted bool            // its number of keys was said
	nodes   []string        // of its cluster
	said    map[string]bool // notices
}

// Sink gets what is read. An error of a function ends the reading.
type Sink struct {
	Record func(records.Record) error // nil: the source is only checked, and its strings are not read
	Omit   func(records.Omission) error
	// Passed is called after each step and after each large collection, with the number of new keys that fit. A later Read from
	// this position repeats none of them. Passed may keep the position.
	Passed func(keys int, at Position) error
}

// Position says how far a source is read. The zero value is its beginning.
type Position struct {
	Cursors map[string]string `json:"cursors"` // by primary.scanID; "0": the scan is complete
	Writes  map[string]string `json:"writes"`  // primary.writes at the beginning, by the primary's address
	// Large has hashes of the large collections that are complete in the current step. One step can have a thousand of them.
	Large []uint64 `json:"large,omitempty"`
}

const (
	endCursor = "0"
	// definitions stands in Position.Cursors for all that is no key.
	definitions = "definitions"
)

// localError is an error that is not the source's. No retry helps, although it may wrap an error of the network.
type localError struct{ error }

func (e localError) Unwrap() error { return e.error }

func local(err error) error {
	if err == nil {
		return nil
	}
	return localError{err}
}

// Read passes all keys after a position to a sink. It waits while the source fails. If a server restarts, or if its slots change,
// Read begins that server's keys again. It reports whether the source may have changed since the first position.
func (s *Source) Read(ctx context.Context, from Position, to Sink) (changed bool, err error) {
	r := &reading{Source: s, to: to, at: Position{Cursors: map[string]string{}, Writes: from.Writes, Large: slices.Clone(from.Large)}, progressed: true}
	maps.Copy(r.at.Cursors, from.Cursors)
	if s.Rate > 0 && s.limiter == nil {
		s.limiter = rate.NewLimiter(rate.Limit(s.Rate), s.mostAsked())
	}
	for retries := rest.NewPatience(s.Timeout); ; {
		complete, err := r.round(ctx)
		afterProgress := r.progressed
		if afterProgress {
			retries.Worked()
		}
		r.progressed = false
		own, isLocal := errors.AsType[localError](err)
		switch {
		case complete:
			return r.changed, nil
		case isLocal:
			return false, own.error
		case err == nil && ctx.Err() == nil:
		case ctx.Err() == nil && temporary(err) && (s.reached || refused(err)) && retries.Again(ctx):
			if afterProgress {
				s.Notice(fmt.Sprintf("reading the source again after an error: %v", err))
			}
		case ctx.Err() != nil:
			return false, exit.ErrInterrupted
		default:
			return false, s.explain(err)
		}
	}
}

func (s *Source) sayOnce(text string) {
	if s.said == nil {
		s.said = map[string]bool{}
	}
	if !s.said[text] {
		s.said[text] = true
		s.Notice(text)
	}
}

// reading is one call of Read.
type reading struct {
	*Source
	to         Sink
	at         Position
	progressed bool // since the last round
	changed    bool
}

// round runs the scans that are not complete. The reading is complete after a round that finds none.
func (r *reading) round(ctx context.Context) (complete bool, err error) {
	all, err := r.survey(ctx)
	if err != nil {
		return false, err
	}
	writes, keys := map[string]string{}, int64(0)
	for _, p := range all {
		writes[p.address] = p.writes
		for _, n := range p.keys {
			keys += n
		}
	}
	if r.at.Writes == nil {
		r.at.Writes = writes
	}
	r.changed = !maps.Equal(writes, r.at.Writes)
	if !r.counted {
		r.counted = true
		r.Notice(fmt.Sprintf("the source has %s on %s", wording.Plural(int(keys), "key"), wording.Plural(len(all), "server")))
	}
	if r.at.Cursors[definitions] != endCursor {
		if err := r.checkDefinitions(ctx, all[0]); err != nil {
			return false, err
		}
	}
	complete = true
	for _, p := range all {
		for _, database := range slices.Sorted(maps.Keys(p.keys)) {
			if r.at.Cursors[p.scanID(database)] == endCursor {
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

// pass ends a step. A step that fails is repeated, so its omissions wait until here.
func (r *reading) pass(id, cursor string, keys int, omissions []records.Omission) error {
	for _, o := range omissions {
		if err := r.to.Omit(o); err != nil {
			return local(err)
		}
	}
	r.at.Cursors[id], r.at.Large = cursor, nil
	return r.advance(keys)
}

// advance gives the sink the new position.
func (r *reading) advance(keys int) error {
	r.progressed = true
	return local(r.to.Passed(keys, Position{Cursors: maps.Clone(r.at.Cursors), Writes: r.at.Writes, Large: slices.Clone(r.at.Large)}))
}

// checkDefinitions finds functions and search indexes. All primaries of a cluster have the same.
func (r *reading) checkDefinitions(ctx context.Context, p *primary) error {
	c := r.connect(ctx, p.address, 0)
	defer c.close()
	var omissions []records.Omission
	for _, kind := range []struct {
		command   []any
		name, why string
	}{
		{[]any{"function", "list"}, "function library", "Kring has no functions; use scripts with EVAL"},
		{[]any{"ft._list"}, "search index", "Kring has no modules"},
	} {
		list, err := c.do(ctx, kind.command...).Slice()
		switch {
		case unknown(err):
		case refused(err) && !temporary(err):
			r.sayOnce(fmt.Sprintf("cannot check whether the source has a %s: %v", kind.name, err))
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
	return r.pass(definitions, endCursor, 0, omissions)
}

// databasePrefix begins the stored keys of a database.
func databasePrefix(database int) string {
	if database == 0 {
		return ""
	}
	return records.Reserved + strconv.Itoa(database) + "/"
}

func keyName(database int, key string) string {
	if database == 0 {
		return records.KeyName(key)
	}
	return records.KeyName(key) + " in database " + strconv.Itoa(database)
}

// StoredPrefixes returns prefixes that reach all keys that an import of the source could store. No key has two of them.
func (s *Source) StoredPrefixes() (all []string) {
	for database := range databases {
		if s.Database == AllDatabases || s.Database == database {
			all = append(all, databasePrefix(database)+s.Prefix)
		}
	}
	if len(all) > 1 && strings.HasPrefix(all[1], all[0]) { // database 0 has no prefix of its own
		return all[:1]
	}
	return all
}

// Name returns the name in the source of a stored key. It returns "" if no import of the source could store that key.
func (s *Source) Name(stored string) string {
	for database := range databases {
		key, found := strings.CutPrefix(stored, databasePrefix(database)+s.Prefix)
		if found && (s.Database == AllDatabases || s.Database == database) && (database > 0 || !strings.HasPrefix(stored, records.Reserved)) {
			return keyName(database, key)
		}
	}
	return ""
}
