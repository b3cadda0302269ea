package faults

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/kringdb/kring/internal/backoff"
	"github.com/kringdb/kring/proto/kverr"
)

// OnceTransactor is a Transactor whose writes can have an idempotency key.
type OnceTransactor interface {
	Transactor
	// PutAllOnce is PutAll. A retry with the same idempotency key and writes gets the first answer again.
	PutAllOnce(ctx context.Context, writes []Write, idempotencyKey string) error
}

// appendWorkload reads lists and appends to them, with transactions and with requests for single keys. The keys have
// no hash tag.
//
// The clients work on one group of lists at a time. After EpochOperations steps, they continue with a new group. No
// transaction spans two groups, so the history of each group can be checked alone. Only a summary of it stays in memory.
type appendWorkload struct {
	*workloadEnv
	transactor           OnceTransactor
	serializabilityCheck *checkRecorder
	finalStateCheck      *checkRecorder

	mu             sync.Mutex
	currentGroup   *listGroup
	groupsCreated  int
	finishedGroups []groupSummary
}

// listGroup is a set of lists with its history. The mutex of appendWorkload guards history, startedSteps and
// inFlightSteps.
type listGroup struct {
	name          string
	history       []*transaction
	startedSteps  int
	inFlightSteps int
}

// groupSummary is the summary of a group for the audit.
type groupSummary struct {
	name                 string
	lists                [listsPerGroup]string // the longest known contents
	unknownOutcomeWrites []*transaction
}

const (
	listsPerGroup = 6
	// maxListsPerTransaction bounds the lists of one transaction.
	maxListsPerTransaction = 4
)

func listName(group string, key int) string { return group + "/" + strconv.Itoa(key) }

func newAppendWorkload(s *workloadEnv, t OnceTransactor) *appendWorkload {
	return &appendWorkload{
		workloadEnv: s, transactor: t,
		serializabilityCheck: newCheckRecorder("transactions and single keys are strictly serializable", "requests"),
		finalStateCheck:      newCheckRecorder("transactions are there after healing, whole or not at all", "groups of lists"),
	}
}

func (w *appendWorkload) clients() []client {
	all := make([]client, w.config.Appends)
	for i := range all {
		all[i] = &appendClient{workload: w, random: rand.New(rand.NewPCG(uint64(i), 5))}
	}
	return all
}

type appendClient struct {
	workload *appendWorkload
	random   *rand.Rand
}

// step reads some lists. Usually it then appends to some of them, on the condition that all are unchanged.
func (c *appendClient) step(ctx context.Context) {
	w := c.workload
	g, number := w.beginStep()
	var done []*transaction
	defer func() { w.endStep(g, done) }()
	keys := c.random.Perm(listsPerGroup)[:1+c.random.IntN(maxListsPerTransaction)]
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
		t.accesses[i].isAppend = i == always || c.random.IntN(2) == 0
		writes[i] = Write{Key: listName(g.name, key), IfVersion: found[i].Version, CheckOnly: !t.accesses[i].isAppend}
		if t.accesses[i].isAppend {
			writes[i].Value = string(found[i].Value) + formatList([]int{t.id})
		}
	}
	idempotencyKey := ""
	if c.random.IntN(2) == 0 {
		idempotencyKey = fmt.Sprintf("%s/T%d", g.name, t.id)
	}
	t.callTime = w.clock.Now()
	t.outcome = w.write(ctx, writes, idempotencyKey)
	t.returnTime = w.clock.Now()
	done = append(done, t)
}

// read reads lists at one moment.
func (w *appendWorkload) read(ctx context.Context, group string, keys []int) (*transaction, []Answer, error) {
	names := make([]string, len(keys))
	for i, key := range keys {
		names[i] = listName(group, key)
	}
	t := &transaction{callTime: w.clock.Now(), outcome: OK}
	found, err := w.get(ctx, names)
	t.returnTime = w.clock.Now()
	w.opCounter.record(kindGet, err, t.callTime)
	if err != nil {
		return nil, nil, err
	}
	for i, key := range keys {
		list, err := parseList(string(found[i].Value))
		if err != nil {
			w.serializabilityCheck.addViolation("key %q: %v", names[i], err)
			return nil, nil, err
		}
		t.accesses = append(t.accesses, listAccess{key: key, elementsRead: list})
	}
	return t, found, nil
}

func (w *appendWorkload) get(ctx context.Context, names []string) ([]Answer, error) {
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
func (w *appendWorkload) write(ctx context.Context, writes []Write, idempotencyKey string) Outcome {
	call := w.clock.Now()
	err := w.put(ctx, writes, idempotencyKey)
	outcome := outcomeOf(err)
	for repeat := 0; outcome == Unknown && idempotencyKey != "" && repeat < maxWriteRetries &&
		backoff.Sleep(ctx, writeRetryDelay); repeat++ {
		// If an earlier attempt had been applied, a retry would return its answer. So a failed condition is final.
		again := w.put(ctx, writes, idempotencyKey)
		if again == nil || kverr.CodeOf(again) == kverr.PreconditionFailed {
			err, outcome = again, outcomeOf(again)
		}
	}
	w.opCounter.record(kindTransaction, err, call)
	return outcome
}

func (w *appendWorkload) put(ctx context.Context, writes []Write, idempotencyKey string) error {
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
			return nil, fmt.Errorf("%s is no list of numbers", quoteTail(text))
		}
		list = append(list, element)
	}
	return list, nil
}

// beginStep returns the group to work on, and the number of the step in it.
func (w *appendWorkload) beginStep() (*listGroup, int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.currentGroup == nil {
		w.groupsCreated++
		w.currentGroup = &listGroup{name: fmt.Sprintf("%sappends/%d", w.config.Prefix, w.groupsCreated)}
	}
	g := w.currentGroup
	g.startedSteps++
	g.inFlightSteps++
	if g.startedSteps >= w.config.EpochOperations {
		w.currentGroup = nil
	}
	return g, g.startedSteps
}

// endStep records the requests of a step. After the last step of a group, it checks the group's history.
func (w *appendWorkload) endStep(g *listGroup, done []*transaction) {
	w.mu.Lock()
	g.history = append(g.history, done...)
	g.inFlightSteps--
	complete := g != w.currentGroup && g.inFlightSteps == 0
	w.mu.Unlock()
	if complete {
		w.checkHistory(g)
	}
}

func (w *appendWorkload) checkHistory(g *listGroup) {
	w.serializabilityCheck.addChecked(uint64(len(g.history)))
	h, err := newHistory(g.history)
	if err == nil {
		err = h.checkCycles()
	}
	if err != nil {
		w.serializabilityCheck.addViolation("%s: %v", g.name, err)
		return
	}
	e := groupSummary{name: g.name}
	for key, list := range h.lists {
		e.lists[key] = formatList(list)
	}
	for _, t := range g.history {
		if t.outcome == Unknown {
			e.unknownOutcomeWrites = append(e.unknownOutcomeWrites, t)
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.finishedGroups = append(w.finishedGroups, e)
}

// audit checks the last group, and reads back all groups.
func (w *appendWorkload) audit(ctx context.Context) {
	if g := w.currentGroup; g != nil {
		w.currentGroup = nil
		w.checkHistory(g)
	}
	reading := newWorkerPool(auditWorkers)
	for i := range w.finishedGroups {
		reading.submit(func() {
			w.finalStateCheck.addChecked(1)
			if err := w.auditOne(ctx, &w.finishedGroups[i]); err != nil {
				w.finalStateCheck.addViolation("%s: %v", w.finishedGroups[i].name, err)
			}
		})
	}
	reading.wait()
}

// auditOne checks that the lists of a group have their known contents. Only whole writes of unknown outcome may follow.
func (w *appendWorkload) auditOne(ctx context.Context, e *groupSummary) error {
	keys := make([]int, listsPerGroup)
	for key := range keys {
		keys[key] = key
	}
	read, found, err := w.read(ctx, e.name, keys)
	for attempts := 0; kverr.Retryable(kverr.CodeOf(err)) && attempts < readBackAttempts &&
		backoff.Sleep(ctx, readBackRetryDelay); attempts++ {
		read, found, err = w.read(ctx, e.name, keys)
	}
	if err != nil {
		return fmt.Errorf("unreadable: %w", err)
	}
	for key, a := range read.accesses {
		if !strings.HasPrefix(string(found[key].Value), e.lists[key]) {
			return fmt.Errorf("list %d was %s, and is %s", key, quoteTail(e.lists[key]), quoteTail(string(found[key].Value)))
		}
		for _, element := range a.elementsRead[strings.Count(e.lists[key], " "):] {
			at := slices.IndexFunc(e.unknownOutcomeWrites, func(t *transaction) bool { return t.id == element })
			if at < 0 {
				return fmt.Errorf("list %d has element %d, whose write was refused or never sent", key, element)
			}
			missing := func(a listAccess) bool {
				return a.isAppend && !slices.Contains(read.accesses[a.key].elementsRead, element)
			}
			if slices.ContainsFunc(e.unknownOutcomeWrites[at].accesses, missing) {
				return fmt.Errorf("only a part of %v is there", e.unknownOutcomeWrites[at])
			}
		}
	}
	return nil
}

func (w *appendWorkload) verdicts() []Verdict {
	return []Verdict{w.serializabilityCheck.result(), w.finalStateCheck.result()}
}
