package bench

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/kringdb/kring/internal/acked"
	"github.com/kringdb/kring/proto/kverr"
)

// Audit writes each key once and remembers which writes were acknowledged. Later it checks that each acknowledged key
// still has the right bytes. The two phases may use different targets and run in different processes.
type Audit struct {
	Target  Target
	Acks    *Acks
	Workers int // default 64
	// Attempts is the maximum number of tries for one key. Default 1 for writing, 10 for reading. A write is retried
	// after every retryable error, including an unknown outcome. That is safe: only the audit writes the key, and
	// always with the same bytes.
	Attempts int
	// OnSecond, if not nil, is called once a second with the number of keys that are done.
	OnSecond func(done uint64)
}

// maxFindings is the maximum length of AuditReport.Findings.
const maxFindings = 100

// AuditReport is the result of an audit. The audit passes if a write was acknowledged, and Missing, Corrupt, Older and
// Unreadable are all 0.
type AuditReport struct {
	Keys         uint64        `json:"keys"`         // all keys in the audit
	Acknowledged uint64        `json:"acknowledged"` // writes
	Suspected    uint64        `json:"suspected"`    // writes with an unknown outcome
	Refused      uint64        `json:"refused"`      // failed writes that were certainly not applied
	Verified     uint64        `json:"verified"`     // acknowledged, and read back with the right bytes
	Appeared     uint64        `json:"appeared"`     // not acknowledged, but read back with the right bytes: allowed
	Missing      uint64        `json:"missing"`      // acknowledged, but absent
	Corrupt      uint64        `json:"corrupt"`      // present with wrong bytes, acknowledged or not
	Older        uint64        `json:"older"`        // present at a version below the acknowledged one
	Unreadable   uint64        `json:"unreadable"`   // acknowledged, but every read failed
	Findings     []string      `json:"findings,omitempty"`
	Errors       ErrorCounts   `json:"errors,omitempty"`
	Elapsed      time.Duration `json:"elapsed_ns"`
}

// ErrorCounts counts errors by kverr name.
type ErrorCounts map[string]uint64

// Verdict returns the result of Verify in one sentence. If writes are lost, Err has the sentence.
func (r AuditReport) Verdict() string {
	acknowledged := formatCount(float64(r.Acknowledged))
	switch {
	case r.Acknowledged == 0:
		return "nothing was checked, because no write was acknowledged"
	case r.Verified < r.Acknowledged:
		return fmt.Sprintf("only %s of %s acknowledged writes were found",
			formatCount(float64(r.Verified)), acknowledged)
	case r.Acknowledged < r.Keys:
		return fmt.Sprintf("all %s acknowledged writes are there; the other %s keys were not acknowledged",
			acknowledged, formatCount(float64(r.Keys-r.Acknowledged)))
	}
	return fmt.Sprintf("all %s acknowledged writes are there", acknowledged)
}

// Err returns nil if the audit passed, and otherwise an error that counts the losses.
func (r AuditReport) Err() error {
	switch {
	case r.Missing+r.Corrupt+r.Older+r.Unreadable > 0:
	case r.Acknowledged == 0:
		return fmt.Errorf("none of %d writes was acknowledged, so the audit proves nothing: "+
			"check the address and the cluster, and write again with a new file", r.Keys)
	default:
		return nil
	}
	return fmt.Errorf("audit of %d acknowledged keys: %d missing, %d corrupt, %d at an older version, %d unreadable",
		r.Acknowledged, r.Missing, r.Corrupt, r.Older, r.Unreadable)
}

// auditProgress builds a report from the results of many workers.
type auditProgress struct {
	audit    *Audit
	mu       sync.Mutex
	report   AuditReport
	keysDone uint64
}

func (a *auditProgress) recordResult(change func(r *AuditReport)) {
	a.mu.Lock()
	defer a.mu.Unlock()
	change(&a.report)
	a.keysDone++
}

// addFinding adds a finding, up to maxFindings. It is called only inside recordResult, which holds mu.
func (r *AuditReport) addFinding(format string, args ...any) {
	if len(r.Findings) < maxFindings {
		r.Findings = append(r.Findings, fmt.Sprintf(format, args...))
	}
}

func (r *AuditReport) countError(err error) {
	if r.Errors == nil {
		r.Errors = ErrorCounts{}
	}
	r.Errors[kverr.Name(kverr.CodeOf(err))]++
}

func (c *Audit) validate() error {
	switch {
	case c.Target == nil || c.Acks == nil:
		return errors.New("an audit needs a target and acknowledgements to fill or to check")
	case c.Acks.Settings.Count == 0:
		return errors.New("an audit needs at least one key")
	case c.Acks.Settings.ValueSize < MinValueSize:
		return fmt.Errorf("the value size is %d: an audit needs at least %d bytes", c.Acks.Settings.ValueSize, MinValueSize)
	}
	return nil
}

// forEachKey calls f for every key, and OnSecond every second. It returns the report even if ctx ends early.
func (c *Audit) forEachKey(ctx context.Context, f func(ctx context.Context, a *auditProgress, i uint64) error) (AuditReport, error) {
	if err := c.validate(); err != nil {
		return AuditReport{}, err
	}
	start, a := time.Now(), &auditProgress{audit: c}
	stop := everySecond(func() {
		a.mu.Lock()
		done := a.keysDone
		a.mu.Unlock()
		if c.OnSecond != nil {
			c.OnSecond(done)
		}
	})
	err := forEachParallel(ctx, c.Acks.Settings.Count, orDefault(c.Workers, 64), func(ctx context.Context, _ int, i uint64) error {
		return f(ctx, a, i)
	})
	stop()
	acknowledged, suspected := c.Acks.Len()
	a.report.Keys, a.report.Acknowledged, a.report.Suspected = c.Acks.Settings.Count, uint64(acknowledged), uint64(suspected)
	a.report.Elapsed = time.Since(start)
	return a.report, err
}

func (s AuditSettings) keyAndValue(i uint64) (key, value []byte) {
	key = Keys{Prefix: s.Prefix}.Append(nil, i)
	return key, AppendValue(nil, key, s.Seed+i, s.ValueSize)
}

// Write writes every key once. The report counts failed writes. The error reports only what ended the audit itself: the
// end of ctx, or a failed write to the file of acknowledgements.
func (c *Audit) Write(ctx context.Context) (AuditReport, error) {
	return c.forEachKey(ctx, func(ctx context.Context, a *auditProgress, i uint64) error {
		key, value := c.Acks.Settings.keyAndValue(i)
		var version uint64
		unknown := false
		err := retry(ctx, orDefault(c.Attempts, 1), func() (err error) {
			version, err = c.Target.Put(ctx, key, value)
			// A later refusal does not settle an unknown outcome: the earlier attempt may still be applied.
			unknown = unknown || kverr.OutcomeOf(kverr.CodeOf(err)) == kverr.Unknown
			return err
		})
		switch {
		case err == nil:
			a.recordResult(func(*AuditReport) {})
			return c.Acks.Acknowledge(i, version)
		case unknown:
			a.recordResult(func(r *AuditReport) { r.countError(err) })
			return c.Acks.Suspect(i)
		}
		a.recordResult(func(r *AuditReport) { r.Refused++; r.countError(err) })
		return nil
	})
}

// Verify reads every key, including keys that were never acknowledged, and compares bytes and versions. The report
// holds the findings (see AuditReport.Err). The error reports only an early end.
func (c *Audit) Verify(ctx context.Context) (AuditReport, error) {
	return c.forEachKey(ctx, func(ctx context.Context, a *auditProgress, i uint64) error {
		key, want := c.Acks.Settings.keyAndValue(i)
		version, acknowledged := c.Acks.Acknowledged(i)
		var read Read
		err := retry(ctx, orDefault(c.Attempts, 10), func() (err error) {
			read, err = c.Target.Get(ctx, key, nil)
			return err
		})
		if err != nil && ctx.Err() != nil {
			return kverr.As(ctx.Err())
		}
		a.recordResult(func(r *AuditReport) { r.classifyRead(key, want, version, acknowledged, read, err) })
		return nil
	})
}

func (r *AuditReport) classifyRead(key, want []byte, version uint64, acknowledged bool, read Read, err error) {
	write, found := acked.Write{Version: version}, acked.ReadResult{Err: err, Absent: kverr.CodeOf(err) == kverr.NotFound, Version: read.Version}
	if acknowledged {
		write.Outcome = acked.Acknowledged
	}
	if err != nil && !found.Absent {
		r.countError(err)
	}
	if err == nil && string(read.Value) != string(want) {
		// The counter and the size identify a value. Its other bytes differ between builds, and an audit may span an
		// upgrade.
		var counter uint64
		counter, found.ValueErr = CheckValue(key, read.Value)
		if found.ValueErr == nil && (len(read.Value) != len(want) || counter != valueCounter(want)) {
			found.ValueErr = errors.New("a sound value, but not the one that this audit wrote")
		}
	}
	verdict, why := acked.Classify(write, found)
	counts := [...]*uint64{
		acked.Verified: &r.Verified, acked.Appeared: &r.Appeared, acked.Undecided: new(uint64), acked.Missing: &r.Missing,
		acked.Unreadable: &r.Unreadable, acked.Corrupt: &r.Corrupt, acked.Older: &r.Older, acked.Unexpected: &r.Corrupt,
	}
	*counts[verdict]++
	if why != "" {
		r.addFinding("key %q: %s", key, why)
	}
}
