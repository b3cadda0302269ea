//go:build sim

package sim

import (
	"bufio"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"
)

// logs collects the log lines of all members in one file, and counts them.
type logs struct {
	began  time.Time
	damage sync.Map // the last message of each member that reports damage

	mu     sync.Mutex
	out    *bufio.Writer
	counts map[string]map[string]int // lines by member and message, since the last call of take
}

func (l *logs) write(text string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	need(l.out.WriteString(text))
}

func (l *logs) flush() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.out.Flush()
}

func (l *logs) take(member string) map[string]int {
	l.mu.Lock()
	defer l.mu.Unlock()
	counts := l.counts[member]
	delete(l.counts, member)
	return counts
}

// logHandler is the log of one process, at the default level.
type logHandler struct {
	logs    *logs
	member  string
	process *process
	attrs   []slog.Attr
	history *history // nil: it is no member
	unseen  *unseen  // the same
}

func (h logHandler) Enabled(_ context.Context, level slog.Level) bool {
	return (level >= slog.LevelInfo || *debug) && !h.process.dead.Load()
}

func (h logHandler) WithGroup(string) slog.Handler { return h }

func (h logHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	h.attrs = slices.Concat(h.attrs, attrs)
	return h
}

func (h logHandler) Handle(_ context.Context, r slog.Record) error {
	var line strings.Builder
	fmt.Fprintf(&line, "%8.3f   %s %s %s", time.Since(h.logs.began).Seconds(), h.member, r.Level, r.Message)
	r = r.Clone()
	r.AddAttrs(h.attrs...)
	r.Attrs(func(a slog.Attr) bool {
		line.WriteString("; " + a.String())
		if r.Message == installed && a.Key == "partition" {
			h.history.installs.Add(1)
			h.history.recordLoss(h.member, a.Value.String())
		}
		if r.Message == "partitions changed" && a.Key == "version" {
			h.history.decisions.Add(1)
			h.unseen.decidedAt.Store(a.Value.Uint64(), time.Now())
		}
		return true
	})
	l := h.logs
	if r.Level >= slog.LevelWarn && reportsDamage.MatchString(r.Message) {
		l.damage.Store(h.member, r.Message)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.counts[h.member] == nil {
		l.counts[h.member] = map[string]int{}
	}
	if r.Level >= slog.LevelInfo {
		l.counts[h.member][r.Message]++
	}
	_, err := fmt.Fprintln(l.out, line.String())
	return err
}
