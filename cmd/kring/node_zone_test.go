package main

import (
	"context"
	"errors"
	"log/slog"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/datadir"
)

func TestZoneFromKubernetes(t *testing.T) {
	data, down := t.TempDir(), errors.New("the API is down")
	for _, start := range []struct {
		flags         zoneFlags
		answer        string
		failure       error
		zone          string
		unknownReason error
	}{
		{zoneFlags{machine: "host1", service: "s"}, "", down, "machine=host1", down},
		{zoneFlags{machine: "host1", service: "s"}, "eu-1a", nil, "eu-1a/machine=host1", nil},
		{zoneFlags{machine: "host1", service: "s"}, "", down, "eu-1a/machine=host1", nil},
		{zoneFlags{machine: "host2", service: "s"}, "", down, "machine=host2", down},
		{zoneFlags{machine: "host2", service: "s"}, "", nil, "machine=host2", nil},
		{zoneFlags{machine: "host2", service: "s", zone: "rack-1"}, "eu-1a", nil, "rack-1/machine=host2", nil},
		{zoneFlags{zone: "rack-1"}, "eu-1a", nil, "rack-1", nil},
	} {
		zone, unknown := start.flags.resolveZoneWith(t.Context(), data, slog.New(slog.DiscardHandler), func(context.Context) (string, error) {
			return start.answer, start.failure
		})
		require.Equal(t, start.zone, zone, "%+v", start)
		require.Equal(t, start.unknownReason, unknown, "%+v", start)
	}
	require.NoError(t, datadir.CheckDir(datadir.Node, data), "the saved zone leaves the directory usable")
}
