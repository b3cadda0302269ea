package faults

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/kringdb/kring/internal/backoff"
	"github.com/kringdb/kring/proto/kverr"
)

// fakeStore is a correct in-memory store with latency. Its flaw adds errors.
type fakeStore struct {
	cluster *fakeCluster // nil: the store is always available
	flaw    flaw

	mu      sync.Mutex
	random  *rand.Rand
	version uint64
	entries map[string]fakeEntry
	answers map[string]Answer // keyed by idempotency key
	writes  int
	earlier map[string]fakeEntry // the entries before the last transaction, for staleSnapshots
}

type fakeEntry struct {
	value   []byte
	version uint64
	expires time.Time
}

// flaw selects the errors of a broken store. They occur at random.
type flaw struct {
	loseAcknowledged bool // acknowledges a write and drops it
	applyRefused     bool // refuses a write and applies it
	staleReads       bool // returns the first value
	wrongBytes       bool
	incrementTwice   bool
	repeatTwice      bool // applies a retry that it has already answered
	neverExpires     bool
	expiresEarly     bool
	twoPrimaries     bool
	listsWithGaps    bool
	halfTransactions bool // makes only the first write of a transaction
	tornReads        bool // reads the keys of a transaction at different moments
	staleSnapshots   bool // reads all keys of a transaction at one earlier moment
	ignoresChecks    bool // ignores the conditions of keys that a transaction does not write
	tornBackups      bool // saves the keys of a backup at different moments
	writesAfterReads bool // a write that returns what it has read takes two steps
	keepsExpiry      bool // a touch changes only the version
	nearReads        bool // not an error: a follower answers the reads that find a key
	loseAnswers      bool // not an error: the answer is lost, so the outcome is unknown
}

func newFakeStore(f flaw) *fakeStore {
	return &fakeStore{
		flaw: f, random: rand.New(rand.NewPCG(5, 5)), entries: make(map[string]fakeEntry), answers: make(map[string]Answer),
	}
}

// sometimes returns true for a tenth of the calls with yes, from the 51st write on.
func (s *fakeStore) sometimes(yes bool) bool {
	return yes && s.writes > 50 && s.random.IntN(10) == 0
}

// enter simulates network latency.
func (s *fakeStore) enter(ctx context.Context) error {
	s.mu.Lock()
	wait := time.Duration(s.random.IntN(int(4 * time.Millisecond)))
	s.mu.Unlock()
	if !backoff.Sleep(ctx, wait) {
		return kverr.As(ctx.Err())
	}
	if s.cluster != nil && !s.cluster.serves() {
		return kverr.New(kverr.Unavailable, "a node is away")
	}
	return nil
}

func (s *fakeStore) served() Served {
	if s.sometimes(s.flaw.twoPrimaries) {
		return Served{Epoch: "1", Node: "n2"}
	}
	return Served{Epoch: "1", Node: "n1"}
}

// look requires mu.
func (s *fakeStore) look(key string) (fakeEntry, bool) {
	e, ok := s.entries[key]
	if ok && !e.expires.IsZero() && !time.Now().Before(e.expires) && !s.flaw.neverExpires {
		delete(s.entries, key)
		ok = false
	}
	return e, ok
}

func (s *fakeStore) Get(ctx context.Context, key string) (Answer, error) {
	if err := s.enter(ctx); err != nil {
		return Answer{}, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	e, ok := s.look(key)
	switch {
	case !ok || s.flaw.expiresEarly && !e.expires.IsZero() && s.sometimes(true):
		return Answer{Served: s.served()}, kverr.New(kverr.NotFound, "")
	case s.sometimes(s.flaw.staleReads):
		if first, ok := s.entries["first/"+key]; ok {
			e = first
		}
	case s.sometimes(s.flaw.wrongBytes) && len(e.value) > 20:
		e.value = append([]byte{e.value[0] ^ 1}, e.value[1:]...)
	}
	if s.flaw.nearReads {
		return Answer{Value: e.value, Version: e.version, Served: Served{Epoch: "1", Node: "n3"}}, nil
	}
	return Answer{Value: e.value, Version: e.version, Served: s.served()}, nil
}

func (s *fakeStore) Put(ctx context.Context, key string, value []byte, o PutOptions) (Answer, error) {
	if err := s.enter(ctx); err != nil {
		return Answer{}, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.writes++
	if a, ok := s.answers[o.IdempotencyKey]; ok && o.IdempotencyKey != "" {
		if s.flaw.repeatTwice {
			s.set(key, append(slices.Clone(value), value[len(value)/2:]...), o)
		}
		return a, nil
	}
	e, ok := s.look(key)
	if !ok {
		e.version = 0
	}
	if o.IfVersion != nil && *o.IfVersion != e.version {
		return Answer{Served: s.served()}, &kverr.Error{Code: kverr.PreconditionFailed, Version: e.version}
	}
	if s.sometimes(s.flaw.applyRefused) {
		s.set(key, value, o)
		return Answer{}, kverr.New(kverr.Unavailable, "")
	}
	a := Answer{Version: s.version + 1, Served: s.served()}
	if s.sometimes(s.flaw.loseAcknowledged) {
		s.version++
		return a, nil
	}
	lost := s.sometimes(s.flaw.loseAnswers)
	if !lost || s.random.IntN(2) == 0 {
		s.set(key, value, o)
		if o.IdempotencyKey != "" {
			s.answers[o.IdempotencyKey] = a
		}
	}
	if lost {
		return Answer{}, kverr.New(kverr.OutcomeUnknown, "")
	}
	return a, nil
}

// set requires mu.
func (s *fakeStore) set(key string, value []byte, o PutOptions) {
	s.version++
	e := fakeEntry{value: slices.Clone(value), version: s.version, expires: o.Expires}
	if o.TTL > 0 {
		e.expires = time.Now().Add(o.TTL)
	}
	s.entries[key] = e
	if _, there := s.entries["first/"+key]; !there {
		s.entries["first/"+key] = e
	}
}

func (s *fakeStore) Delete(ctx context.Context, key string) (Answer, error) {
	if err := s.enter(ctx); err != nil {
		return Answer{}, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.entries, key)
	s.version++
	return Answer{Served: s.served()}, nil
}

func (s *fakeStore) Increment(ctx context.Context, key string, delta int64) (Answer, error) {
	if err := s.enter(ctx); err != nil {
		return Answer{}, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.writes++
	e, ok := s.look(key)
	n := int64(0)
	if ok {
		n, _ = strconv.ParseInt(string(e.value), 10, 64)
	}
	n += delta
	a := Answer{Number: n, Served: s.served()}
	switch {
	case s.sometimes(s.flaw.loseAcknowledged):
		return a, nil
	case s.sometimes(s.flaw.incrementTwice):
		n++
	case s.sometimes(s.flaw.loseAnswers):
		return Answer{}, kverr.New(kverr.OutcomeUnknown, "")
	}
	s.set(key, strconv.AppendInt(nil, n, 10), PutOptions{})
	return a, nil
}

// List implements Lister. A cursor is the last key of the page before.
func (s *fakeStore) List(ctx context.Context, prefix, cursor string) (keys []string, next string, err error) {
	if err := s.enter(ctx); err != nil {
		return nil, "", err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for key := range s.entries {
		if strings.HasPrefix(key, prefix) && key > cursor && !s.sometimes(s.flaw.listsWithGaps) {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	if len(keys) > 50 {
		keys, next = keys[:50], keys[49]
	}
	return keys, next, nil
}

// GetAll implements Transactor.
func (s *fakeStore) GetAll(ctx context.Context, keys []string) ([]Answer, error) {
	if !s.flaw.tornReads {
		return s.getAtOnce(ctx, keys)
	}
	first, err := s.getAtOnce(ctx, keys[:len(keys)/2])
	if err != nil {
		return nil, err
	}
	second, err := s.getAtOnce(ctx, keys[len(keys)/2:])
	return append(first, second...), err
}

func (s *fakeStore) getAtOnce(ctx context.Context, keys []string) ([]Answer, error) {
	if err := s.enter(ctx); err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	entries := s.entries
	if s.sometimes(s.earlier != nil) {
		entries = s.earlier
	}
	answers := make([]Answer, len(keys))
	for i, key := range keys {
		answers[i] = Answer{Value: entries[key].value, Version: entries[key].version}
	}
	return answers, nil
}

// PutAll implements Transactor.
func (s *fakeStore) PutAll(ctx context.Context, writes []Write) error {
	return s.PutAllOnce(ctx, writes, "")
}

// PutAllOnce implements OnceTransactor.
func (s *fakeStore) PutAllOnce(ctx context.Context, writes []Write, idempotencyKey string) error {
	if err := s.enter(ctx); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.writes++
	if _, ok := s.answers[idempotencyKey]; ok && !s.flaw.repeatTwice {
		return nil
	}
	for _, w := range writes {
		if v := s.entries[w.Key].version; v != w.IfVersion && (!w.CheckOnly || !s.flaw.ignoresChecks) {
			return &kverr.Error{Code: kverr.PreconditionFailed, Version: v}
		}
	}
	lost := s.sometimes(s.flaw.loseAnswers)
	if lost && s.random.IntN(2) == 0 {
		return kverr.New(kverr.OutcomeUnknown, "")
	}
	if s.flaw.staleSnapshots {
		s.earlier = maps.Clone(s.entries)
	}
	half := s.sometimes(s.flaw.halfTransactions)
	for i, w := range writes {
		if !w.CheckOnly && (i == 0 || !half) {
			s.set(w.Key, []byte(w.Value), PutOptions{})
		}
	}
	if idempotencyKey != "" {
		s.answers[idempotencyKey] = Answer{}
	}
	if lost {
		return kverr.New(kverr.OutcomeUnknown, "")
	}
	return nil
}

// BackUpAndRestore implements Backups, for the keys of a bank.
func (s *fakeStore) BackUpAndRestore(ctx context.Context, prefix string) (map[string]string, error) {
	values := make(map[string]string)
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := range accountCount {
		key := prefix + strconv.Itoa(i)
		values[key] = string(s.entries[key].value)
		if s.flaw.tornBackups {
			s.mu.Unlock()
			backoff.Sleep(ctx, 20*time.Millisecond)
			s.mu.Lock()
		}
	}
	return values, nil
}

// fakeCluster simulates the states of processes. It serves while all nodes run.
type fakeCluster struct {
	mu      sync.Mutex
	states  map[string]State
	unequal bool
	forgets bool                 // nodes start with a new store
	leads   func(id string) bool // whether a running coordinator may be the leader; nil: c1 always is
	starts  int
	light   string // the node with a lowered weight
	locked  int    // keys that stay locked on each node
}

func newFakeCluster() *fakeCluster {
	c := &fakeCluster{states: make(map[string]State)}
	for _, id := range slices.Concat(c.Nodes(), c.Coordinators(), c.Gateways()) {
		c.states[id] = Running
	}
	return c
}

func (c *fakeCluster) Nodes() []string        { return []string{"n1", "n2", "n3"} }
func (c *fakeCluster) Coordinators() []string { return []string{"c1", "c2", "c3"} }
func (c *fakeCluster) Gateways() []string     { return []string{"g1", "g2"} }

func (c *fakeCluster) set(id string, from []State, to State) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !slices.Contains(from, c.states[id]) {
		return fmt.Errorf("%s is %s", id, c.states[id])
	}
	c.states[id] = to
	return nil
}

func (c *fakeCluster) Kill(id string) error { return c.set(id, []State{Running, Paused}, Ended) }
func (c *fakeCluster) Stop(id string) error { return c.set(id, []State{Running}, Ended) }

func (c *fakeCluster) Start(id string) error {
	c.mu.Lock()
	c.starts++
	c.mu.Unlock()
	return c.set(id, []State{Ended}, Running)
}

func (c *fakeCluster) Pause(id string) error  { return c.set(id, []State{Running}, Paused) }
func (c *fakeCluster) Resume(id string) error { return c.set(id, []State{Paused}, Running) }

func (c *fakeCluster) State(id string) (State, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.states[id], nil
}

func (c *fakeCluster) serves() bool {
	for _, id := range c.Nodes() {
		if s, _ := c.State(id); s != Running {
			return false
		}
	}
	return true
}

func (c *fakeCluster) Whole(context.Context) (bool, string, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for id, s := range c.states {
		if s != Running {
			return false, id + " is " + string(s), nil
		}
	}
	return true, "", nil
}

func (c *fakeCluster) Primary(context.Context, string) (string, error) { return "n1", nil }

func (c *fakeCluster) Leader(context.Context) (string, error) {
	for _, id := range c.Coordinators() {
		if s, _ := c.State(id); c.leads == nil || s == Running && c.leads(id) {
			return id, nil
		}
	}
	return "", errors.New("no coordinator leads")
}

func (c *fakeCluster) Node(_ context.Context, id string) (NodeState, error) {
	s, err := c.State(id)
	c.mu.Lock()
	defer c.mu.Unlock()
	store := "1"
	if c.forgets {
		store = strconv.Itoa(c.starts)
	}
	copies := 100
	if id == c.light {
		copies = lowWeight
	}
	return NodeState{Up: s == Running, Store: store + id, Copies: copies}, err
}

func (c *fakeCluster) SetWeight(_ context.Context, id string, weight uint32) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.light = id
	if weight == 0 {
		c.light = ""
	}
	return nil
}

func (c *fakeCluster) Moving(context.Context) (bool, error) { return false, nil }

func (c *fakeCluster) Locked(context.Context, string) (keys, decisions int, err error) {
	return c.locked, 0, nil
}

func (c *fakeCluster) Ready(_ context.Context, id string) (bool, error) {
	s, err := c.State(id)
	return s == Running, err
}

func (c *fakeCluster) Unequal(context.Context) ([]string, int, error) {
	if c.unequal {
		return []string{"partition 7"}, 1, nil
	}
	return nil, 2, nil
}
