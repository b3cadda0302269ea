package logging

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestRepeats(t *testing.T) {
	var out bytes.Buffer
	now := time.Unix(0, 0)
	logger := slog.New(withoutRepeats(slog.NewTextHandler(&out, &slog.HandlerOptions{Level: slog.LevelDebug}), func() time.Time { return now }))
	lines := func() int {
		n := strings.Count(out.String(), "\n")
		out.Reset()
		return n
	}
	unreachable := func() {
		logger.Warn("unreachable", "peer", "c2", "error", fmt.Errorf("dial %d", now.Unix()), "backoff", time.Duration(now.Unix()))
	}
	for minute := range 60 {
		for range 120 {
			now = now.Add(time.Second / 2)
			unreachable()
		}
		if n := lines(); minute == 0 {
			require.Equal(t, repeatBurst, n)
		} else {
			require.LessOrEqual(t, n, 1, "in minute %d", minute)
		}
	}
	now = now.Add(2 * minRepeatInterval)
	unreachable()
	require.Contains(t, out.String(), "repeated=", "after a pause it is news, with what was left out before")
	lines()

	for i := range 100 {
		logger.Info("registered", "node", fmt.Sprintf("n%d", i))
		logger.Debug("detail")
		logger.With("member", fmt.Sprintf("c%d", i)).Info("started")
	}
	require.Equal(t, 300, lines(), "these say different things, or are for debugging")
	for i := range 100 {
		logger.Warn(fmt.Sprintf("10.0.0.%d:7102 does not answer", i), "error", errors.New("timeout"))
	}
	require.Equal(t, repeatBurst, lines())
}
