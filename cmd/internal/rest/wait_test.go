package rest

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/virtual"
)

func TestWaitChecksRarelyAndEndsPromptly(t *testing.T) {
	const ms = time.Millisecond
	for name, test := range map[string]struct {
		holdsAfter, timeout, maxDelay time.Duration
		maxChecks                     int
	}{
		"a short wait":      {120 * ms, time.Hour, 50 * ms, 4},
		"a long wait":       {time.Minute, time.Hour, 500 * ms, 135},
		"near the deadline": {9900 * ms, 10 * time.Second, 100 * ms, 40},
	} {
		t.Run(name, func(t *testing.T) {
			virtual.Run(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), test.timeout)
				defer cancel()
				began, checks := time.Now(), 0
				require.NoError(t, new(Client).Wait(ctx, func(context.Context) (bool, string, error) {
					checks++
					return time.Since(began) >= test.holdsAfter, "not yet", nil
				}))
				require.LessOrEqual(t, checks, test.maxChecks)
				require.LessOrEqual(t, time.Since(began), test.holdsAfter+test.maxDelay)
			})
		})
	}
}
