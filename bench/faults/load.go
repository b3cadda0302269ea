package faults

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"
)

// LoadConfig sets the amount of load. The zero value of a field selects its default.
type LoadConfig struct {
	// HotKeys is the number of hot hash tags. Registers, lists and counters have a key with each tag. Default 10.
	HotKeys int
	// Prefix starts the name of every key, so that runs on one cluster use different keys.
	Prefix string
	// Registers, Inserts, Lists, Counters and Expiring are the numbers of clients. Each client waits for an answer
	// before its next request. Registers, Lists and Counters count per hot key. Negative: none. Defaults 3, 8, 1, 1 and
	// 4.
	Registers, Inserts, Lists, Counters, Expiring int
	// Listings is the number of clients that list keys. Every member must support listings. Default none.
	Listings int
	// Transfers is the number of clients that move amounts between accounts of one hash tag. Default none.
	Transfers int
	// Bank is the same for accounts without a hash tag. It needs cluster level 6. Default none.
	Bank int
	// Backups takes backups while the clients of Bank run. Default none.
	Backups Backups
	// Appends is the number of clients that append to several lists at once. It needs cluster level 6. Default none.
	Appends int
	// Watchers is the number of clients that watch the keys that they change. Default none.
	Watchers int
	// NearReads says that the gateways have zones, so that followers may answer reads. Half of the registers then get few writes.
	// The run fails if followers answer hardly any of the registers' reads.
	NearReads bool
	// WriteOptions adds the calls of OptionWriter to registers, counters and expiring keys. It needs cluster level 17.
	WriteOptions bool
	// MixedSizes makes some values of registers and inserts large, up to 300 KiB.
	MixedSizes bool
	// Pause is the average time that a client waits between two operations. Default 20 ms.
	Pause time.Duration
	// LongestPause lets the pause grow up to this time while the machine lacks CPU time. Default: it stays at Pause.
	LongestPause time.Duration
	// Increments is the number of acknowledged increments after which counting ends. 0: no limit.
	Increments uint64
	// EpochOperations is the number of operations after which a hot register gets a new name. So do the lists of Appends.
	// Default 400.
	EpochOperations int
	// JudgeLimit bounds the time that the checker takes for one register's history. Default 30 s.
	JudgeLimit time.Duration
}

func (c LoadConfig) withDefaults() LoadConfig {
	number := func(v *int, standard int) {
		if *v == 0 {
			*v = standard
		}
	}
	number(&c.HotKeys, 10)
	number(&c.Registers, 3)
	number(&c.Inserts, 8)
	number(&c.Lists, 1)
	number(&c.Counters, 1)
	number(&c.Expiring, 4)
	number(&c.EpochOperations, 400)
	if c.Pause == 0 {
		c.Pause = 20 * time.Millisecond
	}
	c.LongestPause = max(c.LongestPause, c.Pause)
	if c.JudgeLimit == 0 {
		c.JudgeLimit = 30 * time.Second
	}
	return c
}

// client runs one sequence of operations.
type client interface {
	// step runs one operation and waits until it ends.
	step(ctx context.Context)
}

// workload is a group of clients with the checks of their results.
type workload interface {
	clients() []client
	// audit reads back the data that must be present. The cluster is whole and receives no other requests.
	audit(ctx context.Context)
	verdicts() []Verdict
}

// Load runs the clients of a run.
type Load struct {
	config         LoadConfig
	env            *workloadEnv
	workloads      []workload
	meanPauseNanos atomic.Int64 // the present average
	stop           chan struct{}
	wg             sync.WaitGroup
}

// workloadEnv is the state that all workloads use.
type workloadEnv struct {
	store          Store
	clock          Clock
	config         LoadConfig
	opCounter      *opCounter
	writeGaps      *Gaps
	primaryChecker *primaryChecker
	optionWriter   OptionWriter // nil without LoadConfig.WriteOptions
	optionWrites   atomic.Uint64
	repeatCheck    *checkRecorder
	// watchResetsAllowedUntil is the time of the clock until which a watch may get a reset, because a fault has
	// dropped history.
	watchResetsAllowedUntil atomic.Int64
}

// NewLoad creates the load. Start starts it. All times are those of clock.
func NewLoad(store Store, clock Clock, seed uint64, c LoadConfig) *Load {
	c = c.withDefaults()
	s := &workloadEnv{
		store: store, clock: clock, config: c, opCounter: newOpCounter(), writeGaps: NewGaps(clock, c.HotKeys), primaryChecker: newPrimaryChecker(),
	}
	if writer, ok := store.(OptionWriter); ok && c.WriteOptions {
		s.optionWriter, s.repeatCheck = writer, newCheckRecorder("a repeat gets the first answer", "repeats")
	}
	random := rand.New(rand.NewPCG(seed, 1))
	l := &Load{config: c, env: s, stop: make(chan struct{})}
	if c.Registers > 0 {
		l.workloads = append(l.workloads, newRegisterWorkload(s, random))
	}
	if c.Inserts > 0 {
		l.workloads = append(l.workloads, newInsertWorkload(s))
	}
	if c.Lists > 0 {
		l.workloads = append(l.workloads, newListWorkload(s))
	}
	if c.Counters > 0 {
		l.workloads = append(l.workloads, newCounterWorkload(s))
	}
	if c.Expiring > 0 {
		l.workloads = append(l.workloads, newExpiryWorkload(s, random))
	}
	if lister, ok := store.(Lister); ok && c.Listings > 0 {
		l.workloads = append(l.workloads, newListingWorkload(s, lister))
	}
	if transactor, ok := store.(Transactor); ok && c.Transfers > 0 {
		l.workloads = append(l.workloads, newSinglePartitionTransfers(s, transactor))
	}
	if transactor, ok := store.(Transactor); ok && c.Bank > 0 {
		bank := newCrossPartitionTransfers(s, transactor)
		l.workloads = append(l.workloads, bank)
		if c.Backups != nil {
			l.workloads = append(l.workloads, newBackupWorkload(bank, c.Backups))
		}
	}
	if transactor, ok := store.(OnceTransactor); ok && c.Appends > 0 {
		l.workloads = append(l.workloads, newAppendWorkload(s, transactor))
	}
	if watcher, ok := store.(Watcher); ok && c.Watchers > 0 {
		l.workloads = append(l.workloads, newWatchWorkload(s, watcher))
	}
	return l
}

// hotHashTag returns the hash tag that keeps a key in the k-th hot partition.
func (e *workloadEnv) hotHashTag(k int) string { return fmt.Sprintf("{%shot%d}", e.config.Prefix, k) }

// HotKeys returns one key for each hot partition.
func (l *Load) HotKeys() []string {
	keys := make([]string, l.config.HotKeys)
	for k := range keys {
		keys[k] = l.env.hotHashTag(k)
	}
	return keys
}

// Gaps returns the measurement of the times without an acknowledged write of the hot keys.
func (l *Load) Gaps() *Gaps { return l.env.writeGaps }

// Counts returns the operations so far.
func (l *Load) Counts() Counts { return l.env.opCounter.snapshot() }

// Start starts the clients. They run until Stop is called or ctx ends, whatever happens to the cluster.
func (l *Load) Start(ctx context.Context) {
	l.meanPauseNanos.Store(int64(l.config.LongestPause))
	if l.config.LongestPause > l.config.Pause {
		l.wg.Go(func() { l.adaptPauseToCPU(ctx) })
	}
	number := 0
	for _, w := range l.workloads {
		for _, c := range w.clients() {
			number++
			random := rand.New(rand.NewPCG(uint64(number), 2))
			l.wg.Go(func() { l.runClient(ctx, c, random) })
		}
	}
}

func (l *Load) runClient(ctx context.Context, c client, random *rand.Rand) {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-l.stop:
			return
		case <-ctx.Done():
			return
		case <-timer.C:
		}
		c.step(ctx)
		timer.Reset(time.Duration(random.Int64N(2*l.meanPauseNanos.Load() + 1)))
	}
}

// reachedIncrementLimit reports whether all requested increments are acknowledged.
func (l *Load) reachedIncrementLimit() bool {
	for _, w := range l.workloads {
		if c, ok := w.(*counterWorkload); ok {
			return l.config.Increments > 0 && c.ackedIncrements.Load() >= l.config.Increments
		}
	}
	return false
}

// Stop ends every client after its current operation and returns when all have ended.
func (l *Load) Stop() {
	close(l.stop)
	l.wg.Wait()
}

// Audit reads back all data that must be present. The load must be stopped and the cluster whole.
func (l *Load) Audit(ctx context.Context) {
	for _, w := range l.workloads {
		w.audit(ctx)
	}
}

// Verdicts returns the results of all checks. They are final after Audit.
func (l *Load) Verdicts() []Verdict {
	verdicts := []Verdict{l.env.primaryChecker.result()}
	if l.env.repeatCheck != nil {
		verdicts = append(verdicts, l.env.repeatCheck.result())
	}
	for _, w := range l.workloads {
		verdicts = append(verdicts, w.verdicts()...)
	}
	return verdicts
}
