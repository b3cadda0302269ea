package logging

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"time"
)

const (
	repeatBurst       = 3           // similar lines that pass before any is dropped
	minRepeatInterval = time.Minute // pause until the next similar line passes; it doubles each time, up to maxRepeatInterval
	maxRepeatInterval = 16 * time.Minute
	maxTopics         = 4096
)

// repeatFilter is a handler that drops similar lines, such as repeated reports that a member is unreachable. Lines are
// similar if they differ only in errors, numbers and times. After dropped lines, the next similar line that passes has
// their number as the attribute "repeated". Debug lines always pass, and so do those with the attribute "audit".
type repeatFilter struct {
	slog.Handler
	prefix string // attributes of the logger
	topics *topicLimiter
}

type topicLimiter struct {
	now func() time.Time

	mu    sync.Mutex
	byKey map[string]*topic
}

// topic is the state of one set of similar lines.
type topic struct {
	lines       int       // number of lines since the last minute without one
	lastSeen    time.Time // time of the newest line, passed or dropped
	nextAllowed time.Time // after the first repeatBurst lines, none passes before this time
	interval    time.Duration
	suppressed  int
}

func withoutRepeats(h slog.Handler, now func() time.Time) slog.Handler {
	return &repeatFilter{Handler: h, topics: &topicLimiter{now: now, byKey: map[string]*topic{}}}
}

func (r *repeatFilter) Handle(ctx context.Context, record slog.Record) error {
	if record.Level < slog.LevelInfo {
		return r.Handler.Handle(ctx, record)
	}
	var key strings.Builder
	audit := false
	key.WriteString(r.prefix + record.Level.String() + strings.Map(withoutDigits, record.Message))
	record.Attrs(func(a slog.Attr) bool {
		key.WriteString(attrTopicKey(a))
		audit = audit || a.Key == "audit"
		return true
	})
	if audit {
		return r.Handler.Handle(ctx, record)
	}
	pass, leftOut := r.topics.allow(key.String())
	if !pass {
		return nil
	}
	if leftOut > 0 {
		record = record.Clone()
		record.AddAttrs(slog.Int("repeated", leftOut))
	}
	return r.Handler.Handle(ctx, record)
}

// withoutDigits removes digits from messages. Libraries write addresses and times into them.
func withoutDigits(r rune) rune {
	if r >= '0' && r <= '9' {
		return -1
	}
	return r
}

// attrTopicKey returns the part of an attribute that distinguishes lines. It is empty for errors, numbers and times.
func attrTopicKey(a slog.Attr) string {
	switch v := a.Value.Resolve(); v.Kind() {
	case slog.KindString:
		return " " + a.Key + "=" + v.String()
	case slog.KindAny:
		if _, is := v.Any().(error); !is {
			return fmt.Sprintf(" %s=%v", a.Key, v.Any())
		}
	}
	return ""
}

func (t *topicLimiter) allow(key string) (pass bool, leftOut int) {
	now := t.now()
	t.mu.Lock()
	defer t.mu.Unlock()
	about, known := t.byKey[key]
	if !known {
		if len(t.byKey) >= maxTopics {
			clear(t.byKey)
		}
		about = &topic{}
		t.byKey[key] = about
	}
	if now.Sub(about.lastSeen) >= minRepeatInterval {
		about.lines, about.interval = 0, minRepeatInterval
	}
	about.lastSeen = now
	about.lines++
	switch {
	case about.lines <= repeatBurst:
		about.nextAllowed = now.Add(about.interval)
	case now.Before(about.nextAllowed):
		about.suppressed++
		return false, 0
	default:
		about.interval = min(2*about.interval, maxRepeatInterval)
		about.nextAllowed = now.Add(about.interval)
	}
	leftOut, about.suppressed = about.suppressed, 0
	return true, leftOut
}

// WithAttrs implements slog.Handler.
func (r *repeatFilter) WithAttrs(attrs []slog.Attr) slog.Handler {
	prefix := r.prefix
	for _, a := range attrs {
		prefix += attrTopicKey(a)
	}
	return &repeatFilter{Handler: r.Handler.WithAttrs(attrs), prefix: prefix, topics: r.topics}
}

// WithGroup implements slog.Handler.
func (r *repeatFilter) WithGroup(name string) slog.Handler {
	return &repeatFilter{Handler: r.Handler.WithGroup(name), prefix: r.prefix + " " + name, topics: r.topics}
}
