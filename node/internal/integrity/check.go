// Package integrity finds and repairs damaged data. The Checker reads all data of a node in the background, and serves the
// calls of other nodes' checks and repairs. The Repairer replaces damaged pieces with data from other replicas.
package integrity

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"golang.org/x/time/rate"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/kringdb/kring/node/internal/host"
	"github.com/kringdb/kring/node/internal/repair"
	"github.com/kringdb/kring/node/store"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

const (
	// A scheduled check reads so fast that it takes 1/checkDurationDivisor of the interval, but at least minCheckBytesPerSecond bytes a
	// second. The rate limit of moves applies to every check, and with it the throttle.
	checkDurationDivisor   = 7
	minCheckBytesPerSecond = 4 << 20
	checkPaceBytes         = 256 << 10 // a check waits for the limits each time it has read this much

	checkSaveInterval = 10 * time.Second
	checkRetryAfter   = 30 * time.Second
	maxDifferences    = 128 // listed by one node
)

// Config is what the Checker and the Repairer need of their node.
type Config struct {
	host.Host
	CheckInterval time.Duration // 0 or less: no scheduled checks
	DialOptions   []grpc.DialOption
	WaitForBudget func(ctx context.Context, bytes int) error // waits for the rate limit of moves
	HasTokens     func() bool                                // the cluster has tokens, so the status must not show keys
	Fail          func(error)                                // stops the node
	Strays        StrayCopies
}

// StrayCopies are the node's copies of partitions of which it is no longer a member.
type StrayCopies interface {
	// Spare returns the copies that the node may delete now if they block the repair of a table.
	Spare() []ring.PartitionID
	// DropDamaged deletes those damaged copies that are still spare, and returns their number. An error comes from
	// the store.
	DropDamaged(damaged map[ring.PartitionID]bool) (int, error)
}

// Checker reads all data of the node in the background, so that damage is found while other copies can still repair it.
// A check has two parts:
//
//  1. It verifies the checksums of all tables, of the log and of the other files.
//  2. It reads each in-sync or sidelined copy in ranges, with all values, and compares each range with another replica
//     (check_compare.go).
//
// The store records the damage that a check finds, and the repairer repairs it (repair.go). After each part, the check
// waits for that.
type Checker struct {
	kringv1.UnimplementedCheckServiceServer
	node           *Config
	repairer       *Repairer
	disk           store.Checker
	checkRequested chan struct{} // capacity 1: a check was requested
	servingSlots   chan struct{} // one token for each digest that is computed for another node

	// Only Run uses these.
	limiter      *rate.Limiter
	unpacedBytes int // bytes that were read since the last wait
	lastSavedAt  time.Time

	mu               sync.Mutex
	record           *kringv1.CheckRecord
	restartRequested bool // a check was requested, and Run has not begun it yet
}

// errRestart ends a scheduled check in favour of a requested one.
var errRestart = errors.New("another check was requested")

// New loads the progress of the last check. It starts nothing.
func New(n *Config) (*Checker, *Repairer) {
	c := &Checker{node: n, checkRequested: make(chan struct{}, 1), servingSlots: make(chan struct{}, maxConcurrentDigests), record: new(kringv1.CheckRecord)}
	c.disk = n.Store
	b, err := c.disk.CheckRecord()
	if err = errors.Join(err, proto.Unmarshal(b, c.record)); err != nil {
		n.Log.Warn("the progress of the background check is lost", "error", err)
		c.record.Reset()
	}
	if c.record.State == nil {
		c.record = &kringv1.CheckRecord{State: new(kringv1.CheckState), SinceUnixMillis: time.Now().UnixMilli()}
	}
	c.repairer = &Repairer{node: n, checker: c, disk: n.Store.Repairs()}
	return c, c.repairer
}

// updateRecord changes the record, and returns a copy of it.
func (c *Checker) updateRecord(change func(r *kringv1.CheckRecord)) *kringv1.CheckRecord {
	c.mu.Lock()
	defer c.mu.Unlock()
	change(c.record)
	return proto.CloneOf(c.record)
}

func (c *Checker) progress() *kringv1.CheckRecord {
	return c.updateRecord(func(*kringv1.CheckRecord) {})
}

// Run checks until ctx ends.
func (c *Checker) Run(ctx context.Context) {
	for c.awaitNextCheck(ctx) {
		err := c.check(ctx)
		switch {
		case err == nil || ctx.Err() != nil || errors.Is(err, errRestart):
			c.saveProgress()
		case errors.Is(err, repair.ErrAwaitingRepair) && c.repairer.awaitRepairs(ctx) == nil && c.repairer.stuckError() == nil:
			c.pause(ctx, repairRetryMin)
		default:
			c.reportFailure(err)
			c.pause(ctx, checkRetryAfter)
		}
	}
}

func (c *Checker) pause(ctx context.Context, d time.Duration) {
	select {
	case <-ctx.Done():
	case <-c.checkRequested:
	case <-time.After(d):
	}
}

// awaitNextCheck waits until a check is to begin or to resume. It returns false when ctx ends.
func (c *Checker) awaitNextCheck(ctx context.Context) bool {
	for ctx.Err() == nil {
		wait := time.Second
		if c.node.IsClusterFormed() {
			wait = c.beginIfDue(time.Now())
		}
		if wait <= 0 {
			return true
		}
		// A node that restarts more often than it checks must remember when it first started.
		if c.lastSavedAt.IsZero() && wait > time.Second {
			c.saveProgress()
		}
		c.pause(ctx, min(wait, time.Hour))
	}
	return false
}

// beginIfDue begins a check if one is due. Otherwise it returns the time until then.
func (c *Checker) beginIfDue(now time.Time) (wait time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	old := c.record.GetState()
	interval := c.node.CheckInterval
	switch {
	case c.restartRequested:
	case old.GetRunning() && (interval > 0 || old.GetRequested()):
		return 0
	case interval <= 0:
		old.Running = false
		return time.Hour
	default:
		if wait := nextCheck(c.record, interval, c.node.Self().Store).Sub(now); wait > 0 {
			return wait
		}
	}
	c.record = &kringv1.CheckRecord{SinceUnixMillis: c.record.GetSinceUnixMillis(), State: &kringv1.CheckState{
		Completed: old.GetCompleted(), CompletedUnixMillis: old.GetCompletedUnixMillis(), Differences: old.GetDifferences(),
		StartedUnixMillis: now.UnixMilli(), Running: true, Requested: c.restartRequested,
	}}
	c.restartRequested = false
	return 0
}

// nextCheck returns when the next scheduled check begins. The first one is between a quarter and three quarters of the
// interval after the first start, so that nodes that start together do not check together.
func nextCheck(r *kringv1.CheckRecord, interval time.Duration, id ring.StoreID) time.Time {
	if started := r.GetState().GetStartedUnixMillis(); started != 0 {
		return time.UnixMilli(started).Add(interval)
	}
	return time.UnixMilli(r.GetSinceUnixMillis()).Add(interval/4 + time.Duration(uint64(id)%uint64(interval/2+1)))
}

// check continues the running check to its end.
func (c *Checker) check(ctx context.Context) error {
	r := c.progress()
	c.limiter = rate.NewLimiter(rate.Inf, checkPaceBytes)
	if !r.GetState().GetRequested() {
		stats := c.node.Store.Stats()
		c.limiter.SetLimit(rate.Limit(max(minCheckBytesPerSecond, checkDurationDivisor*float64(stats.DataBytes+stats.LogBytes)/c.node.CheckInterval.Seconds())))
	}
	c.saveProgress()
	if !r.GetTablesDone() {
		if err := c.checkTables(ctx, r.GetTable()); err != nil {
			return err
		}
	}
	if err := c.checkPartitions(ctx); err != nil {
		return err
	}
	if err := c.repairer.awaitRepairs(ctx); err != nil {
		return err
	}
	state := c.updateRecord(func(r *kringv1.CheckRecord) {
		s := r.GetState()
		s.Running, s.Completed, s.CompletedUnixMillis = false, s.GetCompleted()+1, time.Now().UnixMilli()
	}).GetState()
	c.node.Log.Info("checked all data", "partitions", state.GetPartitions(), "bytes", state.GetBytes(),
		"not_compared", state.GetNotCompared(), "differing", len(c.State().GetDifferences()))
	return nil
}

// checkTables checks the tables with numbers above after, and all other files. Compactions verify what they read, so a
// table that one has written meanwhile is left for the next check.
func (c *Checker) checkTables(ctx context.Context, after uint64) error {
	pace := func(bytes int) error { return c.pace(ctx, bytes) }
	numbers, err := c.disk.Tables()
	if err != nil {
		return err
	}
	for _, number := range slices.DeleteFunc(numbers, func(n uint64) bool { return n <= after }) {
		if err := c.disk.CheckTable(number, pace); errors.Is(err, repair.ErrAwaitingRepair) {
			c.node.Log.Error("the background check has found damage", "error", err)
		} else if err != nil {
			return err
		}
		c.updateRecord(func(r *kringv1.CheckRecord) { r.Table = number })
	}
	if err := c.repairer.disk.CheckFiles(pace); err != nil {
		return err
	}
	c.updateRecord(func(r *kringv1.CheckRecord) { r.TablesDone = true })
	return c.repairer.awaitRepairs(ctx)
}

// pace counts bytes that were read, waits until the limits allow more, and saves the progress from time to time.
func (c *Checker) pace(ctx context.Context, bytes int) error {
	c.mu.Lock()
	c.record.State.Bytes += uint64(bytes)
	restart := c.restartRequested
	c.mu.Unlock()
	if restart {
		return errRestart
	}
	for c.unpacedBytes += bytes; c.unpacedBytes >= checkPaceBytes; c.unpacedBytes -= checkPaceBytes {
		if err := c.limiter.WaitN(ctx, checkPaceBytes); err != nil {
			return err
		}
		if err := c.node.WaitForBudget(ctx, checkPaceBytes); err != nil {
			return err
		}
	}
	if time.Since(c.lastSavedAt) >= checkSaveInterval {
		c.saveProgress()
	}
	return ctx.Err()
}

// saveProgress stores the progress. If that fails, a restart only repeats some work.
func (c *Checker) saveProgress() {
	c.lastSavedAt = time.Now()
	b, err := proto.Marshal(c.progress())
	if err == nil {
		err = c.disk.KeepCheckRecord(b)
	}
	if err != nil && !errors.Is(err, store.ErrClosed) {
		c.node.Log.Warn("the progress of the background check cannot be saved", "error", err)
	}
}

// reportFailure reports why the check cannot continue now.
func (c *Checker) reportFailure(err error) {
	if !store.Damaged(err) {
		c.node.Log.Warn("the background check pauses", "error", err)
		return
	}
	c.node.Log.Error("the background check has found damage that only an empty store repairs; this node asks the coordinators", "error", err)
	c.repairer.setUnrepairable(err)
	c.saveProgress()
}

// damageText returns a bounded text of err that a protocol message can hold.
func damageText(err error) string {
	const maxRunes = 1 << 10
	text := []rune(err.Error())
	return string(text[:min(len(text), maxRunes)])
}
