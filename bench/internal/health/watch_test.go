package health

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
)

// watchOf returns a Watch with one look in each second, from second 1 on. In looks, + is healthy.
func watchOf(looks string) *Watch {
	now := time.Duration(0)
	w := NewWatch(func() time.Duration { now += time.Second; return now })
	for _, l := range looks {
		w.recordSample(l == '+', "")
	}
	return w
}

func TestNoticedIsWhatChanged(t *testing.T) {
	const half = time.Second / 2
	w := watchOf("++--++")
	at, ok := w.FirstTurnedUnhealthy(3*half, time.Hour)
	assert.True(t, ok)
	assert.Equal(t, 3*time.Second, at)
	for _, span := range [][2]time.Duration{{3 * half, 5 * half}, {7 * half, time.Hour}, {9 * half, time.Hour}} {
		_, ok = w.FirstTurnedUnhealthy(span[0], span[1])
		assert.False(t, ok, "%v", span)
	}
}

func TestSteadyNeedsASeries(t *testing.T) {
	w := watchOf("+++-++++")
	at, ok := w.FirstSteadilyHealthy(0, time.Hour)
	assert.True(t, ok)
	assert.Equal(t, 5*time.Second, at)
	_, ok = w.FirstSteadilyHealthy(0, 8*time.Second)
	assert.False(t, ok)
}

func TestAFailedQuestionSaysWhatIsMissing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		w := NewWatch(func() time.Duration { return time.Since(began) })
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		go w.Run(ctx, time.Second, func(context.Context) (bool, string, error) { return true, "", errors.New("no gateway") })
		assert.Equal(t, "no gateway", w.AwaitHealthy(ctx, 0))
	})
}
