package gossip

import (
	"bytes"
	"context"
	"log/slog"
)

// memberlistLogWriter turns memberlist's log lines ("2026/01/02 15:04:05 [WARN] memberlist: text") into slog records.
type memberlistLogWriter struct{ logger *slog.Logger }

// memberlistLogLevels maps memberlist's levels to lower ones, so that operators do not see every late probe.
var memberlistLogLevels = []struct {
	tag   string
	level slog.Level
}{
	{"[DEBUG] ", slog.LevelDebug}, {"[INFO] ", slog.LevelDebug}, {"[WARN] ", slog.LevelInfo}, {"[ERR] ", slog.LevelWarn},
}

func (l memberlistLogWriter) Write(line []byte) (int, error) {
	text, level := bytes.TrimSpace(line), slog.LevelDebug
	for _, known := range memberlistLogLevels {
		if _, rest, ok := bytes.Cut(text, []byte(known.tag)); ok {
			text, level = rest, known.level
			break
		}
	}
	text = bytes.TrimPrefix(text, []byte("memberlist: "))
	if bytes.HasPrefix(text, []byte("ignoring alive message")) { // NotifyAlive has logged it once
		level = slog.LevelDebug
	}
	l.logger.Log(context.Background(), level, "gossip: "+string(text))
	return len(line), nil
}
