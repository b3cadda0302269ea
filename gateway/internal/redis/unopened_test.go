package redis

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/gateway/internal/core"
)

// TestEveryCommandBeforeTheClientIsOpen: core.Client has no Backend then, so a command that uses it would panic. The
// harness fails after a panic.
func TestEveryCommandBeforeTheClientIsOpen(t *testing.T) {
	d := open(t, nil, func(shared *core.Config, own *Config) {
		shared.Client, own.sweepInterval = nil, time.Millisecond
	})
	for name, def := range commandTable {
		if name != def.name {
			continue
		}
		p := d.dial()
		args := append([]string{name}, slices.Repeat([]string{"1"}, max(def.arity, -def.arity)-1)...)
		answer := p.do(args...)
		if def.flags&flagNeedsCluster != 0 && !def.spec.CheckSubcommand(args).IsError() {
			require.Contains(t, answer, "has not found its cluster yet", name)
		}
		require.NoError(t, p.Close())
	}
}
