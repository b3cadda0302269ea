package faults

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/kringdb/kring/bench/internal/health"
	"github.com/kringdb/kring/internal/backoff"
)

// Config configures one run. The zero value of a field that names a default selects that default.
type Config struct {
	Seed  uint64
	Store Store
	// Cluster must be whole when the run begins. The fields below it may be nil. The run then skips the kinds of faults
	// that need them, and the report lists those.
	Cluster   Cluster
	Network   Network
	Disks     Disks
	Syncs     Syncs
	Errors    Errors
	Clocks    Clocks
	Logs      Logs
	Addresses Addresses
	Strangers Strangers
	Versions  Versions
	Weights   Weights
	Illnesses Illnesses
	Repairs   Repairs
	// Locks may be nil. The run then does not check that transactions release their locks.
	Locks Locks

	Plan Plan // empty Kinds: all possible ones; the run sets Nodes and HotKeys
	Load LoadConfig
	// Duration is the time during which faults may begin, and Faults is their maximum number. At least one of the two
	// must be set. With Load.Increments, no fault begins after those increments are acknowledged.
	Duration time.Duration
	Faults   int
	// LeastEffective and LeastAcknowledged are the minimum numbers of effective faults and acknowledged writes. Below
	// either, the run is void. Defaults 5 and 1000.
	LeastEffective    int
	LeastAcknowledged uint64
	// RecoverWithin is the time in which the cluster must be whole again after a fault. Otherwise the run ends with a
	// violation. Meanwhile the run logs every 20 s what it waits for. Default 60 s.
	RecoverWithin time.Duration
	// EndWithin is how long a member can continue to run after a fault that may end it. A node whose disk was briefly
	// full may detect that late, and it hands over its partitions before it exits. Until then the cluster looks whole.
	// Default 3 s.
	EndWithin time.Duration
	Logger    *slog.Logger // nil: none
}

func (c Config) withDefaults() (Config, error) {
	if c.Store == nil || c.Cluster == nil {
		return c, errors.New("a run needs a store and a cluster")
	}
	if c.Duration <= 0 && c.Faults <= 0 {
		return c, errors.New("say how long the run is or how many faults it has: Duration, Faults")
	}
	if len(c.Cluster.Nodes()) < 2 {
		return c, errors.New("a run needs at least 2 nodes")
	}
	if c.LeastEffective == 0 {
		c.LeastEffective = 5
	}
	if c.LeastAcknowledged == 0 {
		c.LeastAcknowledged = 1000
	}
	if c.RecoverWithin == 0 {
		c.RecoverWithin = time.Minute
	}
	if c.EndWithin == 0 {
		c.EndWithin = 3 * time.Second
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	c.Load = c.Load.withDefaults()
	return c, nil
}

// runner is one run in progress.
type runner struct {
	config      Config
	clock       Clock
	load        *Load
	hotKeys     []string
	healthWatch *health.Watch
	faultCheck  *checkRecorder // violations that the faults themselves showed
	storeIDs    *storeIDChecker
	report      *Report
	// recoveryFailure is what the cluster still lacked after RecoverWithin. If it is set, the run ends.
	recoveryFailure string
}

// Run executes a run and returns its report. It returns an error only if the run could not be completed. For the
// violations found, see Report.Err.
func Run(ctx context.Context, c Config) (*Report, error) {
	c, err := c.withDefaults()
	if err != nil {
		return nil, err
	}
	r := &runner{config: c, clock: NewClock(), faultCheck: newCheckRecorder("faults end as they must", "faults")}
	r.load = NewLoad(c.Store, r.clock, c.Seed, c.Load)
	r.hotKeys = r.load.HotKeys()
	r.report = &Report{Seed: c.Seed, Began: r.clock.At(0), LeastEffective: c.LeastEffective, LeastAcknowledged: c.LeastAcknowledged}
	r.storeIDs = newStoreIDChecker()
	r.selectFaultKinds()
	r.healthWatch = health.NewWatch(r.clock.Now)
	watching, stop := context.WithCancel(ctx)
	var watcher sync.WaitGroup
	watcher.Go(func() { r.healthWatch.Run(watching, 2*pollInterval, c.Cluster.Whole) })
	defer watcher.Wait()
	defer stop()

	begin := r.load.Gaps().Mark()
	r.load.Start(ctx)
	r.checkStoreIDs(ctx, "before the first fault")
	r.injectFaults(ctx)
	missing := r.awaitHealthy(ctx)
	r.load.Stop()
	r.report.Gaps = begin.End()
	if missing == "" {
		r.finishReport(r.audit(ctx))
		return r.report, ctx.Err()
	}
	// An audit needs a whole cluster. It would retry each unreadable key for seconds.
	r.faultCheck.addViolation("the cluster is not whole at the end, so nothing was read back: %s", missing)
	r.finishReport(append(r.load.Verdicts(), r.storeIDs.check.result(), r.faultCheck.result()))
	stop()
	r.load.Audit(watching) // with an ended context, this only ends the goroutines of the checks
	return r.report, ctx.Err()
}

// RunValid calls Run, and repeats it once if the first run is void and found no violation. It returns the reports of
// both. The second run uses other keys.
func RunValid(ctx context.Context, c Config) ([]*Report, error) {
	first, err := Run(ctx, c)
	if err != nil || len(first.Void) == 0 || first.Violations > 0 {
		return []*Report{first}, err
	}
	c.Load.Prefix += "again/"
	second, err := Run(ctx, c)
	return []*Report{first, second}, err
}

// selectFaultKinds completes the plan and reports the kinds that are skipped.
func (r *runner) selectFaultKinds() {
	p := &r.config.Plan
	wanted := p.Kinds
	if len(wanted) == 0 {
		wanted = Kinds()
	}
	p.Kinds, p.Nodes, p.HotKeys = nil, r.config.Cluster.Nodes(), len(r.hotKeys)
	for _, k := range wanted {
		if _, err := r.actionOf(k); err != nil {
			r.report.LeftOut = append(r.report.LeftOut, err.Error())
			continue
		}
		p.Kinds = append(p.Kinds, k)
	}
}

// injectFaults injects faults until the run's limits are reached.
func (r *runner) injectFaults(ctx context.Context) {
	if len(r.config.Plan.Kinds) == 0 {
		return
	}
	schedule := NewSchedule(r.config.Seed, r.config.Plan)
	for r.recoveryFailure == "" {
		p := schedule.Next()
		over := r.config.Duration > 0 && r.clock.Now() >= r.config.Duration
		if over || r.load.reachedIncrementLimit() || r.config.Faults > 0 && p.Number > r.config.Faults ||
			!backoff.Sleep(ctx, p.Pause) {
			return
		}
		s := &activeFault{runner: r, plan: p, random: rand.New(rand.NewPCG(p.Seed, 4)), storeIDsBefore: make(map[string]string)}
		f := s.run(ctx)
		r.report.Faults = append(r.report.Faults, f)
		r.config.Logger.Info(f.String())
	}
}

// awaitHealthy waits until the cluster is whole. If that takes longer than RecoverWithin, it returns what is missing.
// All later calls then return the same at once.
func (r *runner) awaitHealthy(ctx context.Context) (missing string) {
	if r.recoveryFailure == "" {
		r.recoveryFailure = r.pollUntil(ctx, "the cluster to recover", r.config.Cluster.Whole)
	}
	return r.recoveryFailure
}

// awaitRecovery waits until the cluster is whole. Meanwhile it restarts members that exit, as a supervisor would.
func (af *activeFault) awaitRecovery(ctx context.Context, a faultAction, f *Fault) (missing string) {
	watching, stop := context.WithCancel(ctx)
	supervised := make(chan struct{})
	go func() {
		defer close(supervised)
		for restarts := 0; restarts < maxRestarts && backoff.Sleep(watching, pollInterval); {
			for _, id := range slices.Concat(af.coordinatorsAndNodes(), af.config.Cluster.Gateways()) {
				if state, err := af.config.Cluster.State(id); err != nil || state != Ended {
					continue
				}
				restarts++
				f.Evidence = append(f.Evidence, id+" ended unexpectedly and was started again")
				err := af.config.Cluster.Start(id)
				if !a.memberMayExit {
					err = errors.Join(fmt.Errorf("%s ended unexpectedly", id), err)
				}
				if err != nil {
					f.Errors = append(f.Errors, err.Error())
				}
			}
		}
	}()
	if missing = af.awaitHealthy(ctx); missing == "" && a.memberMayExit && backoff.Sleep(ctx, af.config.EndWithin) {
		missing = af.awaitHealthy(ctx)
	}
	stop()
	<-supervised
	return missing
}

// maxRestarts bounds the restarts of exited members after one fault.
const maxRestarts = 5

// pollInterval is the time between two repeated requests for the same state.
const pollInterval = 50 * time.Millisecond

// run runs one fault from its injection to the recovery.
func (af *activeFault) run(ctx context.Context) Fault {
	a, err := af.actionOf(af.plan.Kind)
	f := Fault{Planned: af.plan}
	if err != nil {
		f.Errors = append(f.Errors, err.Error())
		return f
	}
	note := func(what string, err error) {
		if err != nil {
			f.Errors = append(f.Errors, what+": "+err.Error())
		}
	}
	for _, id := range af.config.Cluster.Nodes() {
		if node, err := af.config.Cluster.Node(ctx, id); err == nil {
			af.storeIDsBefore[id] = node.Store
		}
	}
	before := af.load.Counts().Acknowledged()
	mark := af.load.Gaps().Mark()
	f.Begin = af.clock.Now()
	af.load.env.opCounter.startWindow(f.Begin)
	af.config.Logger.Info("begins: " + af.plan.String())
	af.targets, err = a.inject(ctx, af)
	if a.damagesData {
		af.runner.storeIDs.allowNewStore(af.targets)
	}
	note("begin", err)
	f.Begun, f.Targets = af.clock.Now(), af.targets
	begun := af.load.Gaps().Mark()

	if err == nil {
		af.holdAndCheckEffect(ctx, a, &f)
	}
	note("end", a.heal(ctx, af))
	f.End = af.clock.Now()
	missing := af.awaitRecovery(ctx, a, &f)
	f.Whole = af.clock.Now()
	if missing != "" {
		f.Errors = append(f.Errors, fmt.Sprintf("not whole %v after its end: %s", f.Whole-f.End, missing))
	} else {
		af.confirmEffectAfterHeal(ctx, a, &f)
	}
	if af.recoveryFailure == "" {
		af.checkStoreIDs(ctx, af.plan.String())
		af.awaitWrites(ctx, begun, &f)
	}
	f.Written, f.Gaps = begun.End().First, mark.End()
	f.Healed = af.recoveryFailure == "" && f.Written > 0
	if at, ok := af.healthWatch.FirstTurnedUnhealthy(f.Begin, f.Whole+1); ok {
		f.Detected, f.WasDetected = at-f.Begin, true
	}
	f.Evidence = append(af.evidence, f.Evidence...)
	f.Acknowledged = af.load.Counts().Acknowledged() - before
	failed := af.load.env.opCounter.currentWindow()
	f.FailedRequests, f.Unknown, f.FirstFailed = failed.failedRequests, failed.unknownOutcomes, failed.firstError
	af.recordViolations(a, &f)
	return f
}

// holdAndCheckEffect proves the effect of the fault while the fault lasts.
func (af *activeFault) holdAndCheckEffect(ctx context.Context, a faultAction, f *Fault) {
	until := f.Begun + af.plan.Hold
	if a.mustTakeEffect && !backoff.Sleep(ctx, until-af.clock.Now()) {
		return
	}
	f.Effective = af.effectProven
	for a.checkEffect != nil {
		yes, evidence, err := a.checkEffect(ctx, af)
		if err == nil && (yes || af.clock.Now() >= until) {
			f.Effective = f.Effective || yes
			f.Evidence = append(f.Evidence, evidence)
		}
		if err != nil && af.clock.Now() >= until {
			f.Errors = append(f.Errors, "proof: "+err.Error())
		}
		if err == nil && yes || af.clock.Now() >= until || !backoff.Sleep(ctx, pollInterval) {
			break
		}
	}
	if !af.effectProven {
		backoff.Sleep(ctx, until-af.clock.Now())
	}
}

// confirmEffectAfterHeal proves an effect that shows only after the fault.
func (af *activeFault) confirmEffectAfterHeal(ctx context.Context, a faultAction, f *Fault) {
	if a.checkEffectAfterHeal == nil || f.Effective {
		return
	}
	until := af.clock.Now() + confirmTimeout
	for {
		yes, evidence, err := a.checkEffectAfterHeal(ctx, af)
		if err == nil {
			f.Effective = yes
			// The requests of a.checkEffectAfterHeal may have made a member exit, or find damage that it must now
			// repair.
			if missing := af.awaitRecovery(ctx, a, f); missing != "" {
				f.Errors = append(f.Errors, "not whole: "+missing)
			}
			if _, relapsed := af.healthWatch.FirstTurnedUnhealthy(f.Whole, af.clock.Now()); yes || relapsed {
				f.Whole = af.clock.Now()
			}
		}
		last := f.Effective || af.clock.Now() >= until || ctx.Err() != nil
		if last && err != nil {
			f.Errors = append(f.Errors, "proof: "+err.Error())
		}
		if last {
			f.Evidence = append(f.Evidence, evidence)
			return
		}
		backoff.Sleep(ctx, confirmPollInterval)
	}
}

const (
	// confirmTimeout bounds the wait for an effect that shows only after the fault.
	confirmTimeout      = 10 * time.Second
	confirmPollInterval = 250 * time.Millisecond
)

// awaitWrites waits until every hot key has been written again.
func (af *activeFault) awaitWrites(ctx context.Context, mark *Mark, f *Fault) {
	timer := time.NewTimer(af.config.RecoverWithin)
	defer timer.Stop()
	ask := time.NewTicker(confirmPollInterval)
	defer ask.Stop()
	remind := af.newWaitLogger("writes to resume")
	for !af.load.reachedIncrementLimit() { // afterwards nobody writes any more
		select {
		case <-mark.All():
			return
		case <-ask.C:
			remind("an acknowledged write of each hot key")
		case <-timer.C:
			f.Errors = append(
				f.Errors, fmt.Sprintf("not every hot key was written within %v of recovery", af.config.RecoverWithin),
			)
			return
		case <-ctx.Done():
			return
		}
	}
}

// recordViolations records the violations that the fault itself showed.
func (af *activeFault) recordViolations(a faultAction, f *Fault) {
	af.faultCheck.addChecked(1)
	if a.mustTakeEffect && !f.Effective {
		af.faultCheck.addViolation("%v: %s", af.plan, strings.Join(f.Evidence, "; "))
	}
	if a.forbidsFailedRequests && f.FailedRequests > 0 {
		af.faultCheck.addViolation("%v: %d requests failed, none was to; the first: %s", af.plan, f.FailedRequests, f.FirstFailed)
	}
	if a.forbidsRefusedRequests && f.FailedRequests > f.Unknown {
		af.faultCheck.addViolation("%v: %d requests were refused, none was to be; the first failure: %s", af.plan, f.FailedRequests-f.Unknown, f.FirstFailed)
	}
	for _, e := range f.Errors {
		af.faultCheck.addViolation("%v: %s", af.plan, e)
	}
}
