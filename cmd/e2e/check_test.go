package e2e

import (
	"bytes"
	"context"
	"errors"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/local"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/testkit/slowtest"
)

// TestCheckRepairsColdData flips a bit in a value that no client reads, while clients work with other keys.
func TestCheckRepairsColdData(t *testing.T) {
	slowtest.Mark(t)
	t.Parallel()
	const damaged, keys, valueBytes = "n2", 200, 16 << 10
	b := startBreakable(t, local.TopologySpec{Coordinators: 1, Nodes: 3, Gateways: 1, Partitions: 16}, isolation{})
	b.putAll(t, keys, valueBytes)
	load := startLoad(t, b.store, contendedMix)
	check := func() string {
		cmd := b.command(t, "check", "--wait")
		require.NoError(t, cmd.Run(), "%s%s", cmd.Stdout, cmd.Stderr)
		return cmd.Stdout.(*bytes.Buffer).String()
	}
	require.Regexp(t, damaged+` +intact +16 `, check())

	b.until(t, "the status has the check's age", func(context.Context) bool {
		status := b.command(t, "status")
		return status.Run() == nil && strings.Contains(status.Stdout.(*bytes.Buffer).String(), "all data, ")
	})

	m, _ := b.Topology().Member(damaged)
	dir := m.Data
	flipInLog(t, dir, bulkValue(77, valueBytes))
	require.Regexp(t, damaged+` +repaired`, check())
	require.NoDirExists(t, filepath.Join(dir, "quarantine-1"))
	b.waitHealthy(t)
	require.Regexp(t, damaged+` +intact +16 `, check())

	requireNoneFailed(t, load.end(t))
	b.untilEqual(t)
	var page api.Copies
	require.NoError(t, b.rest[0].JSON(t.Context(), "/v1/cluster/copies", url.Values{"from": {"4"}, "limit": {"5"}}, &page))
	require.True(t, page.Complete)
	require.EqualValues(t, 9, page.Next)
	b.requireAll(t, keys, valueBytes)
}

// flipInLog flips a bit of value wherever the log of a node has it. A new large value is nowhere else.
func flipInLog(t *testing.T, dir string, value []byte) {
	t.Helper()
	names, err := filepath.Glob(filepath.Join(dir, "log", "*.log"))
	require.NoError(t, err)
	flipped := false
	for _, name := range names {
		content, err := os.ReadFile(name)
		require.NoError(t, err)
		if at := bytes.LastIndex(content, value); at >= 0 {
			f, err := os.OpenFile(name, os.O_WRONLY, 0)
			require.NoError(t, err)
			_, err = f.WriteAt([]byte{value[1000] ^ 1}, int64(at+1000))
			require.NoError(t, errors.Join(err, f.Close()))
			flipped = true
		}
	}
	require.True(t, flipped)
}
