package integrity

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/time/rate"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

func TestCheckObeysTheLimitOfMoves(t *testing.T) {
	allowed, errLimit := 64<<20, errors.New("the limit allows no more")
	c := &Checker{node: &Config{WaitForBudget: func(_ context.Context, bytes int) error {
		allowed -= bytes
		if allowed < 0 {
			return errLimit
		}
		return nil
	}}}
	c.record = &kringv1.CheckRecord{State: new(kringv1.CheckState)}
	c.limiter, c.lastSavedAt = rate.NewLimiter(rate.Inf, checkPaceBytes), time.Now().Add(time.Hour)
	require.NoError(t, c.pace(t.Context(), 64<<20))
	require.ErrorIs(t, c.pace(t.Context(), checkPaceBytes), errLimit)
}
