package redis

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"
	"github.com/redis/go-redis/v9"

	"github.com/kringdb/kring/cmd/internal/records"
	"github.com/kringdb/kring/cmd/internal/records/collection"
	"github.com/kringdb/kring/internal/wording"
)

// This file reads the keys of one database. A step takes one answer of SCAN, and asks for the types, the sizes and the small values
// of its keys in a pipeline each.

const (
	maxBatchSize = 1000    // keys or elements in one command: about a millisecond of the source's time
	stepBytes    = 1 << 20 // the wanted size of the answers to one pipeline; the source holds them in its memory, too
)

// batchSize returns how many keys or elements one command may ask for. With a rate, that is the share of a tenth of a second.
func (s *Source) batchSize() int {
	if s.Rate == 0 {
		return maxBatchSize
	}
	return min(max(s.Rate/10, 1), maxBatchSize)
}

// awaitRateLimit waits until the rate allows n keys or elements.
func (s *Source) awaitRateLimit(ctx context.Context, n int) error {
	for ; s.limiter != nil && n > 0; n -= s.limiter.Burst() {
		if err := s.limiter.WaitN(ctx, min(n, s.limiter.Burst())); err != nil {
			return err
		}
	}
	return nil
}

// scan is the scan of one database.
type scan struct {
	*readRun
	*conn
	primary     *primary
	database    int
	maxElements int // most elements in one answer about the current key

	// State of the current step.
	keysRead    int
	omissions   []records.Omission
	changedKeys []string // keys that have changed during the current try
}

// key is a key of a step.
type key struct {
	name, kind string
	length     int // bytes of a string, or elements
	bytes      int // estimate
}

const stringKind = "string"

// lengthCommands has the types that Kring has.
var lengthCommands = map[string]string{
	stringKind: "strlen", collection.Hash: "hlen", collection.Set: "scard", collection.SortedSet: "zcard", collection.List: "llen",
	collection.Stream: "xlen",
}

// unfitError says why a key does not fit.
type unfitError string

func (u unfitError) Error() string { return string(u) }

const errDatabase = unfitError("Kring has the databases 0 to 15; SWAPDB moves the keys of the source to one of them")

func (r *readRun) scan(ctx context.Context, p *primary, database int) error {
	id := p.scanID(database)
	if database >= databaseCount && len(r.Match) == 0 {
		return r.finishStep(id, endCursor, 0, []records.Omission{{
			What: fmt.Sprintf("database %d with %s", database, wording.Plural(int(p.keyCounts[database]), "key")),
			Why:  string(errDatabase),
		}})
	}
	s := &scan{readRun: r, conn: r.connect(ctx, p.address, database), primary: p, database: database}
	defer s.close()
	s.runID = &p.runID
	for cursor := cmp.Or(r.position.cursors[id], "0"); ; {
		next, names, err := parseScanReply(s.do(ctx, "scan", cursor, "count", r.batchSize()))
		if err == nil {
			err = s.readKeysWithRetry(ctx, names)
		}
		if err == nil {
			err = r.finishStep(id, next, s.keysRead, s.omissions)
		}
		if err != nil || next == endCursor {
			return err
		}
		cursor, s.keysRead, s.omissions = next, 0, nil
	}
}

// maxReadAttempts is how often a step reads a key that changes meanwhile.
const maxReadAttempts = 3

func (s *scan) readKeysWithRetry(ctx context.Context, names []string) error {
	if err := s.awaitRateLimit(ctx, len(names)); err != nil {
		return err
	}
	names = slices.DeleteFunc(names, func(name string) bool { return !s.matchesKey(name) })
	for try := 0; try < maxReadAttempts && len(names) > 0; try++ {
		if err := s.readKeys(ctx, names); err != nil {
			return err
		}
		names, s.changedKeys = s.changedKeys, nil
	}
	why := fmt.Sprintf("it has changed during each of %d readings", maxReadAttempts)
	if !s.primary.allowsWatch {
		why = fmt.Sprintf("the source refuses WATCH (+@transaction allows it), and may have changed during each of %d readings", maxReadAttempts)
	}
	for _, name := range names {
		s.omissions = append(s.omissions, records.Omission{What: keyName(s.database, name), Why: why, Cause: records.Changing})
	}
	return nil
}

func (s *scan) readKeys(ctx context.Context, names []string) error {
	keys, err := s.fetchTypes(ctx, names)
	if err == nil {
		keys, err = s.fetchSizes(ctx, keys)
	}
	if err != nil {
		return err
	}
	var small []key
	bytes := 0
	for _, k := range keys {
		switch {
		case k.kind == stringKind && k.length > s.MaxValue:
			err = s.recordOutcome(k.name, unfitError(records.TooLargeReason("the string", k.length, s.MaxValue)))
		case k.kind == stringKind && s.sink.OnRecord == nil:
			s.keysRead++
		case k.kind != stringKind && (k.length > s.batchSize() || k.bytes > stepBytes):
			err = s.readLargeOnce(ctx, k)
		case k.kind == collection.Stream:
			err = s.recordOutcome(k.name, s.readLarge(ctx, k))
		default:
			small, bytes = append(small, k), bytes+k.bytes
		}
		if err == nil && bytes >= stepBytes {
			err, small, bytes = s.readSmall(ctx, small), nil, 0
		}
		if err != nil {
			return err
		}
	}
	return s.readSmall(ctx, small)
}

// readLargeOnce reads a large collection, unless an earlier try of this step has completed it.
func (s *scan) readLargeOnce(ctx context.Context, k key) error {
	id := xxhash.Sum64String(s.primary.scanID(s.database) + "/" + k.name)
	if slices.Contains(s.position.large, id) {
		return nil
	}
	if err := s.readLarge(ctx, k); err != nil {
		return s.recordOutcome(k.name, err)
	}
	s.position.large = append(s.position.large, id)
	return s.reportProgress(1)
}

// errKeyGone says that a key was deleted or has expired during its step.
var errKeyGone = errors.New("the key no longer exists")

// recordOutcome records the outcome of one key. It returns the error if that ends the step.
func (s *scan) recordOutcome(name string, outcome error) error {
	why, isUnfit := errors.AsType[unfitError](outcome)
	switch {
	case outcome == nil:
		s.keysRead++
	case isUnfit:
		s.omissions = append(s.omissions, records.Omission{What: keyName(s.database, name), Why: string(why)})
	case errors.Is(outcome, errKeyChanged), redis.HasErrorPrefix(outcome, "WRONGTYPE "), redis.HasErrorPrefix(outcome, "NOGROUP "):
		s.changedKeys = append(s.changedKeys, name)
	case !errors.Is(outcome, errKeyGone) && !redis.HasErrorPrefix(outcome, "no such key"): // XINFO's word for errKeyGone
		return outcome
	}
	return nil
}

// fetchTypes returns the keys whose names and types fit.
func (s *scan) fetchTypes(ctx context.Context, names []string) (keys []key, _ error) {
	commands := make([]*redis.Cmd, len(names))
	for i, name := range names {
		commands[i] = command("type", name)
	}
	if err := s.pipeline(ctx, commands...); err != nil {
		return nil, err
	}
	for i, name := range names {
		kind, err := commands[i].Text()
		switch why := records.CheckKey(databasePrefix(s.database), s.Prefix+name); {
		case err != nil:
		case kind == "none":
		case s.database >= databaseCount:
			err = s.recordOutcome(name, errDatabase)
		case why != "":
			err = s.recordOutcome(name, unfitError(why))
		case lengthCommands[kind] == "":
			err = s.recordOutcome(name, unfitError(fmt.Sprintf("Kring does not have its type %s, which belongs to a module or to a newer Redis", kind)))
		default:
			keys = append(keys, key{name: name, kind: kind})
		}
		if err != nil {
			return nil, err
		}
	}
	return keys, nil
}

// fetchSizes returns the keys with their lengths and bytes.
func (s *scan) fetchSizes(ctx context.Context, keys []key) (sized []key, _ error) {
	const assumedElementBytes = 1 << 10 // used if the source refuses MEMORY USAGE
	var commands []*redis.Cmd
	for _, k := range keys {
		commands = append(commands, command(lengthCommands[k.kind], k.name))
		if k.kind != stringKind {
			commands = append(commands, command("memory", "usage", k.name))
		}
	}
	if err := s.pipeline(ctx, commands...); err != nil {
		return nil, err
	}
	for _, k := range keys {
		length, err := commands[0].Int()
		k.length, k.bytes, commands = length, length, commands[1:]
		if k.kind != stringKind {
			k.bytes = length * assumedElementBytes
			if bytes, err := commands[0].Int(); err == nil {
				k.bytes = bytes
			}
			commands = commands[1:]
		}
		if err == nil {
			sized = append(sized, k)
		} else if err := s.recordOutcome(k.name, err); err != nil {
			return nil, err
		}
	}
	return sized, nil
}

// readSmall reads the value of each key with one command.
func (s *scan) readSmall(ctx context.Context, keys []key) error {
	states, err := s.readStates(ctx, keys)
	if errors.Is(err, errReplyTooLarge) {
		return s.readEach(ctx, keys)
	}
	if err != nil {
		return err
	}
	texts, errs := make([][]string, len(keys)), make([]error, len(keys))
	for i, k := range keys {
		if k.kind != stringKind {
			texts[i], errs[i] = elementsOf(k.kind, states[i].value)
		}
	}
	fieldErrs, err := s.checkFieldTTLs(ctx, keys, texts)
	if err != nil {
		return err
	}
	for i, k := range keys {
		expires := states[i].expires
		switch err = cmp.Or(errs[i], states[i].err, fieldErrs[i]); {
		case err != nil:
		case k.kind == stringKind:
			err = s.putString(k, states[i].value, expires)
		default:
			err = s.writeCollection(k, func(w *collection.Writer) (string, time.Time, error) {
				return "", expires, s.addElements(ctx, w, k, texts[i])
			})
		}
		if err := s.recordOutcome(k.name, err); err != nil {
			return err
		}
	}
	return nil
}

// readEach reads keys that are far larger than their estimates.
func (s *scan) readEach(ctx context.Context, keys []key) (err error) {
	for _, k := range keys {
		switch {
		case k.kind != stringKind:
			err = s.recordOutcome(k.name, s.readLarge(ctx, k))
		case len(keys) > 1:
			err = s.readSmall(ctx, []key{k})
		default:
			err = s.recordOutcome(k.name, s.errOversized())
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (s *scan) errOversized() unfitError {
	return unfitError(fmt.Sprintf("a value or an element of it has over %d bytes, and the gateway allows %d (--max-value-bytes)", s.maxReplyBytes, s.MaxValue))
}

func readValueCommand(k key) *redis.Cmd {
	switch k.kind {
	case collection.Hash:
		return command("hgetall", k.name)
	case collection.Set:
		return command("smembers", k.name)
	case collection.SortedSet:
		return command("zrange", k.name, 0, -1, "withscores")
	case collection.List:
		return command("lrange", k.name, 0, -1)
	}
	return command("get", k.name)
}

func (s *scan) storedKey(k key) string { return databasePrefix(s.database) + s.Prefix + k.name }

func (s *scan) putString(k key, answer *redis.Cmd, expires time.Time) error {
	value, err := answer.Text()
	switch {
	case errors.Is(err, redis.Nil):
		return errKeyGone
	case err != nil:
		return err
	case len(value) > s.MaxValue:
		return unfitError(records.TooLargeReason("the string", len(value), s.MaxValue))
	}
	p := records.Put{Key: []byte(s.storedKey(k)), Value: []byte(value), Expires: expires}
	return wrapLocalError(s.sink.OnRecord(p.Record()))
}
