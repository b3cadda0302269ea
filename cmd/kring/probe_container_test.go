package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestProbeFollowsTheContainersPorts(t *testing.T) {
	settings := filepath.Join(t.TempDir(), "kring.yaml")
	require.NoError(t, os.WriteFile(settings, []byte("node: {metrics: '0.0.0.0:9003'}\n"), 0o600))
	addresses := func(command, environment string) ([]string, error) {
		process := t.TempDir()
		for name, text := range map[string]string{"cmdline": command, "environ": "HOME=/ " + environment} {
			require.NoError(t, os.WriteFile(filepath.Join(process, name), []byte(strings.Join(strings.Fields(text), "\x00")+"\x00"), 0o600))
		}
		return defaultProbeAddresses(process)
	}
	for _, c := range []struct{ command, environment, want string }{
		{"/kring node", "", nodeMetrics},
		{"/kring node --metrics 10.0.0.5:9000", "", "10.0.0.5:9000"},
		{"/kring node --metrics= --http=[::]:9001", "", "127.0.0.1:9001"},
		{"/kring coordinator", "KRING_METRICS=0.0.0.0:9002", "127.0.0.1:9002"},
		{"/kring node", "KRING_CONFIG=" + settings, "127.0.0.1:9003"},
		{"/kring --config " + settings + " node", "", "127.0.0.1:9003"},
		{"/sbin/docker-init -- /kring gateway --http=0.0.0.0:9004", "", "127.0.0.1:9004"},
		{"/kring gateway --http= --https=0.0.0.0:9005", "", "127.0.0.1:9005"},
		{"/kring dev --http 0.0.0.0:9006", "", "127.0.0.1:9006"},
	} {
		got, err := addresses(c.command, c.environment)
		require.NoError(t, err, c.command)
		require.Equal(t, []string{c.want}, got, c.command)
	}
	for _, command := range []string{"/sbin/init splash", "/kring probe", "/kring coordinator backup -", "/app --name kring --other flag", ""} {
		got, err := addresses(command, "")
		require.NoError(t, err, command)
		require.Equal(t, probeAddresses, got, command)
	}
	_, err := addresses("/kring coordinator --metrics=", "")
	require.ErrorContains(t, err, "set its --metrics")
}
