package phase

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/virtual"
)

const ms = time.Millisecond

func TestTimersOfOnePhaseCoincide(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		p := Now()
		require.Equal(t, 100*ms, p.Until(100*ms))
		<-time.After(130 * ms)
		require.Equal(t, 70*ms, p.Until(100*ms))
		require.Equal(t, 70*ms, p.Until(200*ms))
		require.Equal(t, 200*ms, Phase{}.Until(200*ms))
	})
}

func TestSlowWorkDelaysOnlyTheNextRound(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		p, start, enough := Now(), time.Now(), errors.New("enough")
		<-time.After(30 * ms)
		var rounds []time.Duration
		err := p.Every(t.Context(), 100*ms, func(context.Context) error {
			switch rounds = append(rounds, time.Since(start)); len(rounds) {
			case 2:
				<-time.After(250 * ms)
			case 4:
				return enough
			}
			return nil
		})
		require.ErrorIs(t, err, enough)
		require.Equal(t, []time.Duration{100 * ms, 200 * ms, 450 * ms, 500 * ms}, rounds)
	})
}
