package main

import (
	"net"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/cmd/internal/local"
)

// keptCluster creates a directory with a cluster that has never run. The address of its gateway is http.
func keptCluster(t *testing.T, http string) string {
	t.Helper()
	dir := t.TempDir()
	layout, err := local.NewTopology(local.TopologySpec{Dir: dir, Coordinators: 1, Nodes: 3, Gateways: 1, HTTP: http})
	require.NoError(t, err)
	require.NoError(t, layout.Save(dir))
	return dir
}

// taken returns an address on which another listener is open.
func taken(t *testing.T) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, l.Close()) })
	return l.Addr().String()
}

func TestDevSaysThatTheKeptGatewaysAddressIsTaken(t *testing.T) {
	busy := taken(t)
	code, out, errs := kring("dev", "--data", keptCluster(t, busy))
	require.Equal(t, exit.Failed, code)
	require.Contains(t, errs, busy)
	require.Contains(t, errs, "choose another address with --http")
	require.Empty(t, out, "nothing was started")
}

func TestDevNeedsOnlyTheAddressThatItUses(t *testing.T) {
	busy := taken(t)
	for _, test := range []struct {
		name, kept, flag string
		changed, ok      bool
	}{
		{"the default is not used", "127.0.0.1:0", busy, false, true},
		{"the flag is", "127.0.0.1:0", busy, true, false},
		{"the flag instead of the kept one", busy, "127.0.0.1:0", true, true},
	} {
		t.Run(test.name, func(t *testing.T) {
			dir := keptCluster(t, test.kept)
			cmd := newDev()
			flags := &devFlags{http: test.flag}
			if test.changed {
				require.NoError(t, cmd.Flags().Set("http", test.flag))
			}
			layout, _, err := devTopology(cmd, flags, dir)
			require.NoError(t, err)
			err = checkHTTP(layout, false)
			if !test.ok {
				require.ErrorContains(t, err, busy)
				return
			}
			require.NoError(t, err)
			require.NotEqual(t, busy, layout.FirstWithRole(local.Gateway).HTTP)
			require.NotEqual(t, "127.0.0.1:0", layout.FirstWithRole(local.Gateway).HTTP, "a free port was chosen")
		})
	}
}

// TestDevServesOtherMachinesOnlyIfAllowed: the address belongs to no machine, so an allowed one fails for that reason.
func TestDevServesOtherMachinesOnlyIfAllowed(t *testing.T) {
	code, _, errs := kring("dev", "--http", "192.0.2.1:0", "--data", t.TempDir())
	require.Equal(t, exit.Usage, code)
	require.Contains(t, errs, "--insecure")
	code, _, errs = kring("dev", "--http", "192.0.2.1:0", "--data", t.TempDir(), "--insecure")
	require.Equal(t, exit.Failed, code)
	require.Contains(t, errs, "choose another address with --http")

	require.Equal(t, "127.0.0.1:8080", localDialAddress("0.0.0.0:8080"))
	require.Equal(t, "127.0.0.1:8080", localDialAddress("[::]:8080"))
	require.Equal(t, "10.0.0.1:8080", localDialAddress("10.0.0.1:8080"))
}
