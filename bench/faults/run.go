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
	config  Config
	clock   Clock
	load    *Load
	hotKeys []string
	watch   *health.Watch
	faults  *findings // violations that the faults themselves showed
	stores  *stores
	report  *Report
	// unrecovered is what the cluster still lacked after RecoverWithin. If it is set, the run ends.
	unrecovered string
}

// Run executes a run and returns its report. It returns an error only if the run could not be completed. For the
// violations found, see Report.Err.
func Run(ctx context.Context, c Config) (*Report, error) {
	c, err := c.withDefaults()
	if err != nil {
		return nil, err
	}
	r := &runner{config: c, clock: NewClock(), faults: newFindings("faults end as they must", "faults")}
	r.load = NewLoad(c.Store, r.clock, c.Seed, c.Load)
	r.hotKeys = r.load.HotKeys()
	r.report = &Report{Seed: c.Seed, Began: r.clock.At(0), LeastEffective: c.LeastEffective, LeastAcknowledged: c.LeastAcknowledged}
	r.stores = newStores()
	r.choose()
	r.watch = health.NewWatch(r.clock.Now)
	watching, stop := context.WithCancel(ctx)
	var watcher sync.WaitGroup
	watcher.Go(func() { r.watch.Run(watching, 2*askPause, c.Cluster.Whole) })
	defer watcher.Wait()
	defer stop()

	begin := r.load.Gaps().Mark()
	r.load.Start(ctx)
	r.checkStores(ctx, "before the first fault")
	r.strikeAll(ctx)
	missing := r.untilWhole(ctx)
	r.load.Stop()
	r.report.Gaps = begin.End()
	if missing == "" {
		r.finish(r.audit(ctx))
		return r.report, ctx.Err()
	}
	// An audit needs a whole cluster. It would retry each unreadable key for seconds.
	r.faults.violation("the cluster is not whole at the end, so nothing was read back: %s", missing)
	r.finish(append(r.load.Verdicts(), r.stores.findings.result(), r.faults.result()))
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

// choose completes the plan and reports the kinds that are skipped.
func (r *runner) choose() {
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

// strikeAll injects faults until the run's limits are reached.
func (r *runner) strikeAll(ctx context.Context) {
	if len(r.config.Plan.Kinds) == 0 {
		return
	}
	schedule := NewSchedule(r.config.Seed, r.config.Plan)
	for r.unrecovered == "" {
		p := schedule.Next()
		over := r.config.Duration > 0 && r.clock.Now() >= r.config.Duration
		if over || r.load.counted() || r.config.Faults > 0 && p.Number > r.config.Faults || !pause(ctx, p.Pause) {
			return
		}
		s := &strike{runner: r, plan: p, random: rand.New(rand.NewPCG(p.Seed, 4)), before: make(map[string]string)}
		f := s.do(ctx)
		r.report.Faults = append(r.report.Faults, f)
		r.config.Logger.Info(f.String())
	}
}

// untilWhole waits until the cluster is whole. If that takes longer than RecoverWithin, it returns what is missing. All later calls
// then return the same at once.
func (r *runner) untilWhole(ctx context.Context) (missing string) {
	if r.unrecovered == "" {
		r.unrecovered = r.until(ctx, "the cluster to recover", r.config.Cluster.Whole)
	}
	return r.unrecovered
}

// recover waits until the cluster is whole. Meanwhile it restarts members that exit, as a supervisor would.
func (s *strike) recover(ctx context.Context, a action, f *Fault) (missing string) {
	watching, stop := context.WithCancel(ctx)
	supervised := make(chan struct{})
	go func() {
		defer close(supervised)
		for restarts := 0; restarts < restartsAtMost && pause(watching, askPause); {
			for _, id := range slices.Concat(s.everybody(), s.config.Cluster.Gateways()) {
				if state, err := s.config.Cluster.State(id); err != nil || state != Ended {
					continue
				}
				restarts++
				f.Evidence = append(f.Evidence, id+" ended unexpectedly and was started again")
				err := s.config.Cluster.Start(id)
				if !a.mayEnd {
					err = errors.Join(fmt.Errorf("%s ended unexpectedly", id), err)
				}
				if err != nil {
					f.Errors = append(f.Errors, err.Error())
				}
			}
		}
	}()
	if missing = s.untilWhole(ctx); missing == "" && a.mayEnd && pause(ctx, s.config.EndWithin) {
		missing = s.untilWhole(ctx)
	}
	stop()
	<-supervised
	return missing
}

// restartsAtMost bounds the restarts of exited members after one fault.
const restartsAtMost = 5

// askPause is the time between two repeated requests for the same state.
const askPause = 50 * time.Millisecond

// do runs one fault from its begin to the recovery.
func (s *strike) do(ctx context.Context) Fault {
	a, err := s.actionOf(s.plan.Kind)
	f := Fault{Planned: s.plan}
	if err != nil {
		f.Errors = append(f.Errors, err.Error())
		return f
	}
	note := func(what string, err error) {
		if err != nil {
			f.Errors = append(f.Errors, what+": "+err.Error())
		}
	}
	for _, id := range s.config.Cluster.Nodes() {
		if node, err := s.config.Cluster.Node(ctx, id); err == nil {
			s.before[id] = node.Store
		}
	}
	before := s.load.Counts().Acknowledged()
	mark := s.load.Gaps().Mark()
	f.Begin = s.clock.Now()
	s.load.shared.tally.open(f.Begin)
	s.config.Logger.Info("begins: " + s.plan.String())
	s.targets, err = a.begin(ctx, s)
	if a.damages {
		s.runner.stores.mayChange(s.targets)
	}
	note("begin", err)
	f.Begun, f.Targets = s.clock.Now(), s.targets
	begun := s.load.Gaps().Mark()

	if err == nil {
		s.hold(ctx, a, &f)
	}
	note("end", a.end(ctx, s))
	f.End = s.clock.Now()
	missing := s.recover(ctx, a, &f)
	f.Whole = s.clock.Now()
	if missing != "" {
		f.Errors = append(f.Errors, fmt.Sprintf("not whole %v after its end: %s", f.Whole-f.End, missing))
	} else {
		s.confirm(ctx, a, &f)
	}
	if s.unrecovered == "" {
		s.checkStores(ctx, s.plan.String())
		s.awaitWrites(ctx, begun, &f)
	}
	f.Written, f.Gaps = begun.End().First, mark.End()
	f.Healed = s.unrecovered == "" && f.Written > 0
	if at, ok := s.watch.Noticed(f.Begin, f.Whole+1); ok {
		f.Detected, f.WasDetected = at-f.Begin, true
	}
	f.Evidence = append(s.where, f.Evidence...)
	f.Acknowledged = s.load.Counts().Acknowledged() - before
	failed := s.load.shared.tally.soFar()
	f.FailedRequests, f.Unknown, f.FirstFailed = failed.failed, failed.unknown, failed.first
	s.judge(a, &f)
	return f
}

// hold proves the effect of the fault while the fault lasts.
func (s *strike) hold(ctx context.Context, a action, f *Fault) {
	until := f.Begun + s.plan.Hold
	if a.must && !pause(ctx, until-s.clock.Now()) {
		return
	}
	f.Effective = s.done
	for a.proof != nil {
		yes, evidence, err := a.proof(ctx, s)
		if err == nil && (yes || s.clock.Now() >= until) {
			f.Effective = f.Effective || yes
			f.Evidence = append(f.Evidence, evidence)
		}
		if err != nil && s.clock.Now() >= until {
			f.Errors = append(f.Errors, "proof: "+err.Error())
		}
		if err == nil && yes || s.clock.Now() >= until || !pause(ctx, askPause) {
			break
		}
	}
	if !s.done {
		pause(ctx, until-s.clock.Now())
	}
}

// confirm proves an effect that shows only after the fault.
func (s *strike) confirm(ctx context.Context, a action, f *Fault) {
	if a.after == nil || f.Effective {
		return
	}
	until := s.clock.Now() + confirmWithin
	for {
		yes, evidence, err := a.after(ctx, s)
		if err == nil {
			f.Effective = yes
			// The requests of a.after may have made a member exit, or find damage that it must now repair.
			if missing := s.recover(ctx, a, f); missing != "" {
				f.Errors = append(f.Errors, "not whole: "+missing)
			}
			if _, relapsed := s.watch.Noticed(f.Whole, s.clock.Now()); yes || relapsed {
				f.Whole = s.clock.Now()
			}
		}
		last := f.Effective || s.clock.Now() >= until || ctx.Err() != nil
		if last && err != nil {
			f.Errors = append(f.Errors, "proof: "+err.Error())
		}
		if last {
			f.Evidence = append(f.Evidence, evidence)
			return
		}
		pause(ctx, confirmPause)
	}
}

const (
	// confirmWithin bounds the wait for an effect that shows only after the fault.
	confirmWithin = 10 * time.Second
	confirmPause  = 250 * time.Millisecond
)

// awaitWrites waits until every hot key has been written again.
func (s *strike) awaitWrites(ctx context.Context, mark *Mark, f *Fault) {
	timer := time.NewTimer(s.config.RecoverWithin)
	defer timer.Stop()
	ask := time.NewTicker(confirmPause)
	defer ask.Stop()
	remind := s.reminder("writes to resume")
	for !s.load.counted() { // afterwards nobody writes any more
		select {
		case <-mark.All():
			return
		case <-ask.C:
			remind("an acknowledged write of each hot key")
		case <-timer.C:
			f.Errors = append(
				f.Errors, fmt.Sprintf("not every hot key was written within %v of recovery", s.config.RecoverWithin),
			)
			return
		case <-ctx.Done():
			return
		}
	}
}

// judge records the violations that the fault itself showed.
func (s *strike) judge(a action, f *Fault) {
	s.faults.checked(1)
	if a.must && !f.Effective {
		s.faults.violation("%v: %s", s.plan, strings.Join(f.Evidence, "; "))
	}
	if a.unnoticed && f.FailedRequests > 0 {
		s.faults.violation("%v: %d requests failed, none was to; the first: %s", s.plan, f.FailedRequests, f.FirstFailed)
	}
	if a.served && f.FailedRequests > f.Unknown {
		s.faults.violation("%v: %d requests were refused, none was to be; the first failure: %s", s.plan, f.FailedRequests-f.Unknown, f.FirstFailed)
	}
	for _, e := range f.Errors {
		s.faults.violation("%v: %s", s.plan, e)
	}
}
