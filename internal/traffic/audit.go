package traffic

import (
	"cmp"
	"context"
	"encoding/base64"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"unicode/utf8"

	"github.com/kringdb/kring/ring/access"
)

// AuditMessage is the message of the audit's lines.
const AuditMessage = "a client has sent a write"

const (
	// maxAuditQueueBytes bounds the lines that wait for the log. It holds those of the largest transaction of a REST client.
	maxAuditQueueBytes = 8 << 20
	lineOverheadBytes  = 160 // the size of a waiting line without its key
	// auditFlushTimeout is how long a member that stops waits for the log.
	auditFlushTimeout = time.Second
)

// Audit logs the writes below some prefixes. A request never waits for the log: if too many lines wait, the audit drops and
// counts further ones.
type Audit struct {
	log      *slog.Logger
	prefixes []string
	dropped  atomic.Uint64

	mu              sync.Mutex
	queuedLines     []auditLine
	queuedBytes     int           // includes the lines that are being logged
	unreportedDrops int           // dropped lines that the log has not reported yet
	done            chan struct{} // closed when the goroutine that logs has ended; nil: none runs
}

type auditLine struct {
	at                                time.Time
	by, from, operation, key, outcome string
	prefix                            bool
}

// Enabled reports whether any prefix is audited.
func (a *Audit) Enabled() bool { return len(a.prefixes) > 0 }

// Covers reports whether writes of key are audited.
func (a *Audit) Covers(key string) bool {
	return slices.ContainsFunc(a.prefixes, func(p string) bool { return strings.HasPrefix(key, p) })
}

// Dropped returns the number of lines that have found the queue full.
func (a *Audit) Dropped() float64 { return float64(a.dropped.Load()) }

func (a *Audit) add(r *Request) {
	for _, u := range r.Accesses {
		if r.Unauthorized || !u.Writes || u.Operation == "" {
			continue
		}
		key := string(u.Key)
		if a.Covers(key) || u.Prefix && slices.ContainsFunc(a.prefixes, func(p string) bool { return strings.HasPrefix(p, key) }) {
			a.enqueue(auditLine{time.Now(), cmp.Or(r.Token, access.Anonymous), r.Address, u.Operation, key, r.Outcome, u.Prefix})
		}
	}
}

func (a *Audit) enqueue(l auditLine) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.queuedBytes+len(l.key)+lineOverheadBytes > maxAuditQueueBytes {
		a.unreportedDrops++
		a.dropped.Add(1)
		return
	}
	a.queuedLines, a.queuedBytes = append(a.queuedLines, l), a.queuedBytes+len(l.key)+lineOverheadBytes
	if a.done == nil {
		a.done = make(chan struct{})
		go a.drain()
	}
}

// drain logs lines until none waits.
func (a *Audit) drain() {
	for logged := 0; ; {
		a.mu.Lock()
		lines, missed := a.queuedLines, a.unreportedDrops
		a.queuedLines, a.unreportedDrops, a.queuedBytes, logged = nil, 0, a.queuedBytes-logged, 0
		if len(lines)+missed == 0 {
			close(a.done)
			a.done = nil
			a.mu.Unlock()
			return
		}
		a.mu.Unlock()
		for i := range lines {
			a.write(&lines[i])
			logged += len(lines[i].key) + lineOverheadBytes
		}
		if missed > 0 {
			a.log.Error("audit lines were dropped, because the log is too slow", "audit", true, "lines", missed)
		}
	}
}

// write logs a line whatever the log's level is, because the operator has asked for it.
func (a *Audit) write(l *auditLine) {
	name, key := "key", l.key
	if l.prefix {
		name = "prefix"
	}
	if !utf8.ValidString(key) { // JSON would replace the bytes
		name, key = name+"_base64", base64.RawURLEncoding.EncodeToString([]byte(key))
	}
	record := slog.NewRecord(l.at, slog.LevelInfo, AuditMessage, 0)
	record.Add("audit", true, "by", l.by, "from", l.from, "operation", l.operation, name, key, "outcome", l.outcome)
	if a.log.Handler().Handle(context.Background(), record) != nil {
		a.dropped.Add(1)
	}
}

// Flush waits until the waiting lines are logged, but not for a log that is blocked.
func (a *Audit) Flush() {
	a.mu.Lock()
	done := a.done
	a.mu.Unlock()
	if done == nil {
		return
	}
	select {
	case <-done:
	case <-time.After(auditFlushTimeout):
	}
}
