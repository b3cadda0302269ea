package main

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestZoneOfAGateway(t *testing.T) {
	var log strings.Builder
	find := func(f zoneFlags, zone string, err error) string {
		flags := gatewayZoneFlags{f}
		require.NoError(t, flags.check())
		return flags.resolveZone(t.Context(), slog.New(slog.NewTextHandler(&log, nil)), func(context.Context) (string, error) { return zone, err })
	}
	require.Empty(t, find(zoneFlags{machine: "m"}, "asked", nil))
	require.Equal(t, "given", find(zoneFlags{zone: "given", machine: "m", service: "s"}, "asked", nil))
	require.Equal(t, "asked", find(zoneFlags{machine: "m", service: "s"}, "asked", nil))
	require.Empty(t, log.String())
	require.Empty(t, find(zoneFlags{machine: "m", service: "s"}, "", errors.New("forbidden")))
	require.Contains(t, log.String(), "all reads go to the primaries")

	require.ErrorContains(t, (&gatewayZoneFlags{zoneFlags{zone: "a\n"}}).check(), "--zone")
	require.ErrorContains(t, (&gatewayZoneFlags{zoneFlags{service: "s"}}).check(), "needs --machine")
}
