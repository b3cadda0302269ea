package faults

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kringdb/kring/bench"
	"github.com/kringdb/kring/proto/kverr"
)

// registerWorkload runs get, put, compare-and-set and delete on hot keys.
type registerWorkload struct {
	*workloadEnv
	hotRegisters         []*hotRegister
	valueCounter         atomic.Uint64 // number of the last written value
	historyCheckers      *workerPool
	linearizabilityCheck *checkRecorder
	versionOrderCheck    *checkRecorder
	valueIntegrityCheck  *checkRecorder
	finalStateCheck      *checkRecorder
	seeds                []uint64

	nearReadCheck        *checkRecorder // nil without LoadConfig.NearReads
	reads, followerReads atomic.Uint64
}

// hotRegister holds the successive registers of one hot key.
type hotRegister struct {
	mu                sync.Mutex
	current           *registerKey
	finishedRegisters []registerSummary
	registersCreated  int
}

// registerKey is one register, from its first operation to its last.
type registerKey struct {
	name            string
	lastSeenVersion atomic.Uint64 // a recently reported version; 0: absent, or none reported yet

	// The hotRegister's mutex guards the fields below.
	history         []registerOp
	startedOps      int
	inFlightOps     int
	unknownOutcomes int
	sealed          bool // no further operation may begin
}

// registerSummary is the summary of a register for the audit.
type registerSummary struct {
	name             string
	newestAckedWrite registerOp // the acknowledged write with the highest version
	// Values of unknown outcome, which may have been written after newestAckedWrite.
	unknownOutcomeValues map[uint64]struct{}
	// Deletes have no version. mayBeDeleted: a delete may have been applied after newestAckedWrite. mustBeDeleted: one
	// was.
	mayBeDeleted, mustBeDeleted bool
}

const (
	registerValueBytes = 64
	// maxUnknownOutcomes is the number of operations of unknown outcome after which a register is sealed. Each may
	// have been applied at any later time, which makes a history hard to check.
	maxUnknownOutcomes = 12
	// maxConcurrentHistoryChecks bounds the histories that are checked at the same time. If all slots are taken, the
	// register clients wait.
	maxConcurrentHistoryChecks = 2
	auditWorkers               = 32
	// With LoadConfig.NearReads, followers must answer at least one in so many reads.
	maxReadsPerFollowerRead = 50
)

func newRegisterWorkload(s *workloadEnv, random *rand.Rand) *registerWorkload {
	r := &registerWorkload{
		workloadEnv: s, linearizabilityCheck: newCheckRecorder("registers are linearizable (Porcupine)", "histories"),
		versionOrderCheck: newCheckRecorder("versions rise", "histories"), valueIntegrityCheck: newCheckRecorder("values are those written", "values read"),
		finalStateCheck: newCheckRecorder("acknowledged register writes are there after healing", "registers"),
		historyCheckers: newWorkerPool(maxConcurrentHistoryChecks),
	}
	if s.config.NearReads {
		r.nearReadCheck = newCheckRecorder("the histories have reads at followers", "reads")
	}
	for range s.config.HotKeys {
		r.hotRegisters = append(r.hotRegisters, &hotRegister{})
		r.seeds = append(r.seeds, random.Uint64())
	}
	return r
}

func (r *registerWorkload) clients() []client {
	var all []client
	for k := range r.hotRegisters {
		for range r.config.Registers {
			n := len(all)
			all = append(all, &registerClient{workload: r, hotKeyIndex: k, id: n, random: rand.New(rand.NewPCG(r.seeds[k], uint64(n)))})
		}
	}
	return all
}

// registerClient runs operations on one hot register.
type registerClient struct {
	workload        *registerWorkload
	hotKeyIndex, id int
	random          *rand.Rand
}

func (c *registerClient) step(ctx context.Context) {
	key := c.workload.beginOp(c.hotKeyIndex)
	o := registerOp{client: c.id, kind: c.chooseOpKind(), expectedVersion: key.lastSeenVersion.Load()}
	o.callTime = c.workload.clock.Now()
	err := c.workload.executeOp(ctx, c.hotKeyIndex, key, &o)
	o.returnTime = c.workload.clock.Now()
	c.workload.opCounter.record(o.kind.String(), err, o.callTime)
	if o.kind != registerGet && o.outcome == OK && !o.conditionFailed && !o.keyAbsent {
		c.workload.writeGaps.Acknowledged(c.hotKeyIndex, o.callTime)
	}
	c.workload.endOp(c.hotKeyIndex, key, o)
}

func (c *registerClient) chooseOpKind() registerKind {
	if c.workload.optionWriter != nil && c.random.IntN(4) == 0 {
		return []registerKind{registerGetAndDelete, registerGetAndTouch}[c.random.IntN(2)]
	}
	switch n := c.random.IntN(100); {
	case n < 40, c.workload.config.NearReads && c.hotKeyIndex%2 == 1 && c.random.IntN(10) > 0: // a follower refuses a key that has just changed
		return registerGet
	case n < 65:
		return registerPut
	case n < 95:
		return registerCAS
	}
	return registerDelete
}

// beginOp returns the register to work on. It creates a new one if the last is sealed.
func (r *registerWorkload) beginOp(hot int) *registerKey {
	h := r.hotRegisters[hot]
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.current == nil {
		h.registersCreated++
		h.current = &registerKey{name: fmt.Sprintf("%sregister/%d", r.workloadEnv.hotHashTag(hot), h.registersCreated)}
	}
	key := h.current
	key.startedOps++
	key.inFlightOps++
	if key.startedOps >= r.config.EpochOperations {
		key.sealed, h.current = true, nil
	}
	return key
}

// endOp records the result of an operation. After the last operation of a sealed register, its history is checked.
func (r *registerWorkload) endOp(hot int, key *registerKey, o registerOp) {
	h := r.hotRegisters[hot]
	h.mu.Lock()
	key.history = append(key.history, o)
	key.inFlightOps--
	if o.outcome == Unknown {
		key.unknownOutcomes++
	}
	if key.unknownOutcomes >= maxUnknownOutcomes && !key.sealed {
		key.sealed, h.current = true, nil
	}
	full := key.sealed && key.inFlightOps == 0
	if full {
		h.finishedRegisters = append(h.finishedRegisters, summarizeRegister(key))
	}
	h.mu.Unlock()
	if full {
		r.historyCheckers.submit(func() { r.checkHistory(key.name, key.history) })
	}
}

// executeOp runs one operation and stores the result in o.
func (r *registerWorkload) executeOp(ctx context.Context, hot int, key *registerKey, o *registerOp) error {
	var (
		a     Answer
		err   error
		value []byte
	)
	if o.kind == registerPut || o.kind == registerCAS {
		o.value = r.valueCounter.Add(1)
		value = bench.AppendValue(nil, []byte(key.name), o.value, r.config.valueBytes(o.value, registerValueBytes, registerSizes))
	}
	switch o.kind {
	case registerGet:
		a, err = r.store.Get(ctx, key.name)
	case registerPut:
		a, err = r.store.Put(ctx, key.name, value, PutOptions{})
	case registerCAS:
		a, err = r.store.Put(ctx, key.name, value, PutOptions{IfVersion: &o.expectedVersion})
	case registerDelete:
		_, err = r.store.Delete(ctx, key.name)
	case registerGetAndDelete:
		a, err = r.sendAndRepeat(func(once string) (Answer, error) {
			return r.optionWriter.GetAndDelete(ctx, key.name, once)
		})
	case registerGetAndTouch:
		a, err = r.sendAndRepeat(func(once string) (Answer, error) {
			return r.optionWriter.GetAndTouch(ctx, key.name, time.Time{}, once)
		})
	}
	o.outcome = outcomeOf(err)
	switch code := kverr.CodeOf(err); {
	case code == kverr.NotFound && o.kind != registerGet: // only its read has run, perhaps at a follower
	case err == nil || code == kverr.NotFound || code == kverr.PreconditionFailed:
		r.recordServingNode(hot, o.kind, a.Served)
	}
	switch {
	case err == nil && o.kind.returnsValue():
		r.decodeRead(key.name, o, a)
		key.lastSeenVersion.Store(a.Version)
	case err == nil:
		o.version = a.Version
		key.lastSeenVersion.Store(a.Version)
	case kverr.CodeOf(err) == kverr.NotFound && o.kind.returnsValue():
		o.keyAbsent, o.outcome = true, OK
		key.lastSeenVersion.Store(0)
	case kverr.CodeOf(err) == kverr.PreconditionFailed && o.kind == registerCAS:
		o.conditionFailed, o.outcome, o.version = true, OK, kverr.As(err).Version
		key.lastSeenVersion.Store(o.version)
	}
	return err
}

func (r *registerWorkload) recordServingNode(hot int, kind registerKind, s Served) {
	if kind != registerGet || r.nearReadCheck == nil {
		r.primaryChecker.recordPrimaryAnswer(r.workloadEnv.hotHashTag(hot), s)
		return
	}
	r.reads.Add(1)
	if r.primaryChecker.servedByFollower(r.workloadEnv.hotHashTag(hot), s) {
		r.followerReads.Add(1)
		r.nearReadCheck.addChecked(1)
	}
}

// decodeRead extracts the number of a value. Wrong bytes are a violation of their own, and the history then excludes
// the read.
func (r *registerWorkload) decodeRead(name string, o *registerOp, a Answer) {
	r.valueIntegrityCheck.addChecked(1)
	number, err := bench.CheckValue([]byte(name), a.Value)
	if err != nil {
		r.valueIntegrityCheck.addViolation("%v", err)
		o.outcome = Failed
		return
	}
	o.value, o.version = number, a.Version
}

func summarizeRegister(key *registerKey) registerSummary {
	e := registerSummary{name: key.name, unknownOutcomeValues: make(map[uint64]struct{})}
	var deletes []registerOp
	mayBeRenewed := false
	for _, o := range key.history {
		switch {
		case o.kind == registerGet || o.conditionFailed || o.keyAbsent || o.outcome == Failed:
		case o.kind == registerDelete || o.kind == registerGetAndDelete:
			deletes = append(deletes, o)
		case o.outcome == Unknown && o.kind == registerGetAndTouch:
			mayBeRenewed = true
		case o.outcome == Unknown:
			e.unknownOutcomeValues[o.value] = struct{}{}
		case o.version > e.newestAckedWrite.version:
			e.newestAckedWrite = o
		}
	}
	if mayBeRenewed {
		e.unknownOutcomeValues[e.newestAckedWrite.value] = struct{}{}
	}
	for _, d := range deletes {
		e.mayBeDeleted = e.mayBeDeleted || d.outcome == Unknown || d.returnTime >= e.newestAckedWrite.callTime
		e.mustBeDeleted = e.mustBeDeleted || d.outcome == OK && d.callTime > e.newestAckedWrite.returnTime
	}
	return e
}

func (r *registerWorkload) checkHistory(name string, history []registerOp) {
	r.linearizabilityCheck.addChecked(1)
	r.versionOrderCheck.addChecked(1)
	if earlier, later, ok := checkVersionsIncrease(history); !ok {
		r.versionOrderCheck.addViolation("key %q: %v, and after it %v", name, earlier, later)
	}
	if j := checkLinearizable(history, r.config.JudgeLimit); j != linearizable {
		r.linearizabilityCheck.addViolation("key %q, %d operations: %s\n%s", name, len(history), j, transcript(simplifyHistory(history)))
	}
}

// maxTranscriptOps bounds the operations of a history in a report.
const maxTranscriptOps = 600

func transcript(history []registerOp) string {
	var text strings.Builder
	for i, o := range history {
		if i == maxTranscriptOps {
			fmt.Fprintf(&text, "\t… and %d more\n", len(history)-i)
			break
		}
		fmt.Fprintf(&text, "\t%v\n", o)
	}
	return text.String()
}

// audit ends and checks the current registers. It reads back every register of the run.
func (r *registerWorkload) audit(ctx context.Context) {
	for _, h := range r.hotRegisters {
		h.mu.Lock()
		if key := h.current; key != nil {
			h.current = nil
			h.finishedRegisters = append(h.finishedRegisters, summarizeRegister(key))
			r.historyCheckers.submit(func() { r.checkHistory(key.name, key.history) })
		}
		h.mu.Unlock()
	}
	reading := newWorkerPool(auditWorkers)
	for _, h := range r.hotRegisters {
		for _, e := range h.finishedRegisters {
			reading.submit(func() { r.auditOne(ctx, e) })
		}
	}
	reading.wait()
	r.historyCheckers.wait()
	if reads, near := r.reads.Load(), r.followerReads.Load(); near*maxReadsPerFollowerRead < reads {
		r.nearReadCheck.addViolation("followers answered only %d of %d reads, so the run proves little about near reads", near, reads)
	}
}

func (r *registerWorkload) auditOne(ctx context.Context, e registerSummary) {
	r.finalStateCheck.addChecked(1)
	a, err := readBack(ctx, r.store, e.name)
	if kverr.CodeOf(err) == kverr.NotFound {
		if !e.mayBeDeleted && e.newestAckedWrite.version != 0 {
			r.finalStateCheck.addViolation("key %q: acknowledged at version %d, missing", e.name, e.newestAckedWrite.version)
		}
		return
	}
	if err != nil {
		r.finalStateCheck.addViolation("key %q: unreadable: %v", e.name, err)
		return
	}
	number, err := bench.CheckValue([]byte(e.name), a.Value)
	_, maybe := e.unknownOutcomeValues[number]
	switch {
	case err != nil:
		r.finalStateCheck.addViolation("%v", err)
	case a.Version < e.newestAckedWrite.version:
		r.finalStateCheck.addViolation("key %q: acknowledged at version %d, there at %d", e.name, e.newestAckedWrite.version, a.Version)
	case a.Version == e.newestAckedWrite.version && number != e.newestAckedWrite.value:
		r.finalStateCheck.addViolation("key %q: version %d was value %d, and is %d", e.name, a.Version, e.newestAckedWrite.value, number)
	case a.Version == e.newestAckedWrite.version && e.mustBeDeleted:
		r.finalStateCheck.addViolation("key %q: deleted after version %d was written, which is there again", e.name, a.Version)
	case a.Version > e.newestAckedWrite.version && !maybe:
		r.finalStateCheck.addViolation("key %q: value %d at version %d, which nobody was to have written last; acknowledged was version %d",
			e.name, number, a.Version, e.newestAckedWrite.version)
	}
}

const (
	readBackAttempts   = 20
	readBackRetryDelay = 250 * time.Millisecond
)

// readBack reads a key from a whole cluster. It repeats the read up to readBackAttempts times if the error is
// retryable.
func readBack(ctx context.Context, store Store, key string) (Answer, error) {
	timer := time.NewTimer(0)
	defer timer.Stop()
	<-timer.C
	for attempt := 1; ; attempt++ {
		a, err := store.Get(ctx, key)
		if err == nil || attempt == readBackAttempts || !kverr.Retryable(kverr.CodeOf(err)) {
			return a, err
		}
		timer.Reset(readBackRetryDelay)
		select {
		case <-timer.C:
		case <-ctx.Done():
			return a, err
		}
	}
}

func (r *registerWorkload) verdicts() []Verdict {
	all := []Verdict{r.linearizabilityCheck.result(), r.versionOrderCheck.result(), r.valueIntegrityCheck.result(), r.finalStateCheck.result()}
	if r.nearReadCheck != nil {
		all = append(all, r.nearReadCheck.result())
	}
	return all
}
