package faults

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/kringdb/kring/proto/kverr"
)

// OnceTransactor is a Transactor whose writes can have an idempotency key.
type OnceTransactor interface {
	Transactor
	// PutAllOnce is PutAll. A retry with the same idempotency key and writes gets the first answer again.
	PutAllOnce(ctx context.Context, writes []Write, idempotencyKey string) error
}

// appends reads lists and appends to them, with transactions and with requests for single keys. The keys have no hash tag.
//
// The clients work on one group of lists at a time. After EpochOperations steps, they continue with a new group. No
// transaction spans two groups, so the history of each group can be checked alone. Only a summary of it stays in memory.
type appends struct {
	*shared
	transactor   OnceTransactor
	serializable *findings
	final        *findings

	mu      sync.Mutex
	current *group
	opened  int
	past    []groupEnd
}

// group is a set of lists with its history. The mutex of appends guards history, begun and open.
type group struct {
	name    string
	history []*transaction
	begun   int // steps that have begun
	open    int // steps that have not ended
}

// groupEnd is the summary of a group for the audit.
type groupEnd struct {
	name    string
	lists   [groupLists]string // the longest known contents
	unknown []*transaction     // writes of unknown outcome
}

const (
	groupLists = 6
	// mostAccesses bounds the lists of one transaction.
	mostAccesses = 4
)

func listName(group string, key int) string { return group + "/" + strconv.Itoa(key) }

func newAppends(s *shared, t OnceTransactor) *appends {
	return &appends{
		shared: s, transactor: t,
		serializable: newFindings("transactions and single keys are strictly serializable", "requests"),
		final:        newFindings("transactions are there after healing, whole or not at all", "groups of lists"),
	}
}

func (w *appends) clients() []client {
	all := make([]client, w.config.Appends)
	for i := range all {
		all[i] = &appendClient{w: w, random: rand.New(rand.NewPCG(uint64(i), 5))}
	}
	return all
}

type appendClient struct {
	w      *appends
	random *rand.Rand
}

// step reads some lists. Usually it then appends to some of them, on the condition that all are unchanged.
func (c *appendClient) step(ctx context.Context) {
	w := c.w
	g, number := w.begin()
	var done []*transaction
	defer func() { w.end(g, done) }()
	keys := c.random.Perm(groupLists)[:1+c.random.IntN(mostAccesses)]
	read, found, err := w.read(ctx, g.name, keys)
	if err != nil {
		return
	}
	read.id = 2 * number
	done = append(done, read)
	if c.random.IntN(3) == 0 {
		return
	}
	t := &transaction{id: read.id + 1, accesses: slices.Clone(read.accesses)}
	writes, always := make([]Write, len(keys)), c.random.IntN(len(keys))
	for i, key := range keys {
		t.accesses[i].appends = i == always || c.random.IntN(2) == 0
		writes[i] = Write{Key: listName(g.name, key), IfVersion: found[i].Version, CheckOnly: !t.accesses[i].appends}
		if t.accesses[i].appends {
			writes[i].Value = string(found[i].Value) + formatList([]int{t.id})
		}
	}
	idempotencyKey := ""
	if c.random.IntN(2) == 0 {
		idempotencyKey = fmt.Sprintf("%s/T%d", g.name, t.id)
	}
	t.call = w.clock.Now()
	t.outcome = w.write(ctx, writes, idempotencyKey)
	t.ret = w.clock.Now()
	done = append(done, t)
}

// read reads lists at one moment.
func (w *appends) read(ctx context.Context, group string, keys []int) (*transaction, []Answer, error) {
	names := make([]string, len(keys))
	for i, key := range keys {
		names[i] = listName(group, key)
	}
	t := &transaction{call: w.clock.Now(), outcome: OK}
	found, err := w.get(ctx, names)
	t.ret = w.clock.Now()
	w.tally.count(kindGet, err, t.call)
	if err != nil {
		return nil, nil, err
	}
	for i, key := range keys {
		list, err := parseList(string(found[i].Value))
		if err != nil {
			w.serializable.violation("key %q: %v", names[i], err)
			return nil, nil, err
		}
		t.accesses = append(t.accesses, access{key: key, read: list})
	}
	return t, found, nil
}

func (w *appends) get(ctx context.Context, names []string) ([]Answer, error) {
	if len(names) > 1 {
		return w.transactor.GetAll(ctx, names)
	}
	a, err := w.store.Get(ctx, names[0])
	if kverr.CodeOf(err) == kverr.NotFound {
		return []Answer{{}}, nil
	}
	return []Answer{a}, err
}

// write makes the writes. With an idempotency key, it retries until it knows the outcome.
func (w *appends) write(ctx context.Context, writes []Write, idempotencyKey string) Outcome {
	call := w.clock.Now()
	err := w.put(ctx, writes, idempotencyKey)
	outcome := outcomeOf(err)
	for repeat := 0; outcome == Unknown && idempotencyKey != "" && repeat < repeatsAtMost && pause(ctx, repeatPause); repeat++ {
		// If an earlier attempt had been applied, a retry would return its answer. So a failed condition is final.
		again := w.put(ctx, writes, idempotencyKey)
		if again == nil || kverr.CodeOf(again) == kverr.PreconditionFailed {
			err, outcome = again, outcomeOf(again)
		}
	}
	w.tally.count(kindTransaction, err, call)
	return outcome
}

func (w *appends) put(ctx context.Context, writes []Write, idempotencyKey string) error {
	if len(writes) > 1 {
		return w.transactor.PutAllOnce(ctx, writes, idempotencyKey)
	}
	only := writes[0]
	_, err := w.store.Put(ctx, only.Key, []byte(only.Value), PutOptions{IfVersion: &only.IfVersion, IdempotencyKey: idempotencyKey})
	return err
}

func formatList(list []int) string {
	var text []byte
	for _, element := range list {
		text = append(strconv.AppendInt(text, int64(element), 10), ' ')
	}
	return string(text)
}

func parseList(text string) ([]int, error) {
	var list []int
	for field := range strings.FieldsSeq(text) {
		element, err := strconv.Atoi(field)
		if err != nil {
			return nil, fmt.Errorf("%s is no list of numbers", brief(text))
		}
		list = append(list, element)
	}
	return list, nil
}

// begin returns the group to work on, and the number of the step in it.
func (w *appends) begin() (*group, int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.current == nil {
		w.opened++
		w.current = &group{name: fmt.Sprintf("%sappends/%d", w.config.Prefix, w.opened)}
	}
	g := w.current
	g.begun++
	g.open++
	if g.begun >= w.config.EpochOperations {
		w.current = nil
	}
	return g, g.begun
}

// end records the requests of a step. After the last step of a group, it checks the group's history.
func (w *appends) end(g *group, done []*transaction) {
	w.mu.Lock()
	g.history = append(g.history, done...)
	g.open--
	complete := g != w.current && g.open == 0
	w.mu.Unlock()
	if complete {
		w.judge(g)
	}
}

func (w *appends) judge(g *group) {
	w.serializable.checked(uint64(len(g.history)))
	h, err := newHistory(g.history)
	if err == nil {
		err = h.checkCycles()
	}
	if err != nil {
		w.serializable.violation("%s: %v", g.name, err)
		return
	}
	e := groupEnd{name: g.name}
	for key, list := range h.lists {
		e.lists[key] = formatList(list)
	}
	for _, t := range g.history {
		if t.outcome == Unknown {
			e.unknown = append(e.unknown, t)
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.past = append(w.past, e)
}

// audit checks the last group, and reads back all groups.
func (w *appends) audit(ctx context.Context) {
	if g := w.current; g != nil {
		w.current = nil
		w.judge(g)
	}
	reading := newWorkers(auditWorkers)
	for i := range w.past {
		reading.do(func() {
			w.final.checked(1)
			if err := w.auditOne(ctx, &w.past[i]); err != nil {
				w.final.violation("%s: %v", w.past[i].name, err)
			}
		})
	}
	reading.wait()
}

// auditOne checks that the lists of a group have their known contents. Only whole writes of unknown outcome may follow.
func (w *appends) auditOne(ctx context.Context, e *groupEnd) error {
	keys := make([]int, groupLists)
	for key := range keys {
		keys[key] = key
	}
	read, found, err := w.read(ctx, e.name, keys)
	for attempts := 0; kverr.Retryable(kverr.CodeOf(err)) && attempts < readBackAttempts && pause(ctx, readBackPause); attempts++ {
		read, found, err = w.read(ctx, e.name, keys)
	}
	if err != nil {
		return fmt.Errorf("unreadable: %w", err)
	}
	for key, a := range read.accesses {
		if !strings.HasPrefix(string(found[key].Value), e.lists[key]) {
			return fmt.Errorf("list %d was %s, and is %s", key, brief(e.lists[key]), brief(string(found[key].Value)))
		}
		for _, element := range a.read[strings.Count(e.lists[key], " "):] {
			at := slices.IndexFunc(e.unknown, func(t *transaction) bool { return t.id == element })
			if at < 0 {
				return fmt.Errorf("list %d has element %d, whose write was refused or never sent", key, element)
			}
			missing := func(a access) bool { return a.appends && !slices.Contains(read.accesses[a.key].read, element) }
			if slices.ContainsFunc(e.unknown[at].accesses, missing) {
				return fmt.Errorf("only a part of %v is there", e.unknown[at])
			}
		}
	}
	return nil
}

func (w *appends) verdicts() []Verdict { return []Verdict{w.serializable.result(), w.final.result()} }
