package main

import (
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/cmd/internal/local"
	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/internal/testkit/slowtest"
)

// startSmallCluster starts a healthy cluster in this process, and returns it with the address of its first gateway.
func startSmallCluster(t *testing.T, nodes, gateways int) (*local.Cluster, string) {
	spec := local.TopologySpec{Dir: t.TempDir(), Coordinators: 1, Nodes: nodes, Gateways: gateways, Partitions: 4}
	layout, err := local.NewTopology(spec)
	require.NoError(t, err)
	c := local.New(layout, local.InProcess{Logger: slog.New(slog.DiscardHandler), Version: "test"})
	require.NoError(t, c.StartAll())
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	require.NoError(t, c.WaitHealthy(t.Context()))
	return c, layout.FirstWithRole(local.Gateway).Endpoint()
}

func TestRemovedNodeHasAnExitCodeOfItsOwn(t *testing.T) {
	slowtest.Mark(t)
	c, address := startSmallCluster(t, 4, 1)
	code, _, errs := kring("remove", "n4", "--yes", "--wait", "--timeout", "1m", "--addr", address)
	require.Equal(t, exit.OK, code, errs)
	await.Until(t, "the node ends", func() bool { return !c.Running("n4") })
	n4, _ := c.Topology().Member("n4")
	code, _, errs = kring("node", "--id", "n4", "--data", n4.Data, "--listen", n4.Listen, "--gossip", n4.Gossip,
		"--metrics", "", "--cluster-name", local.ClusterName, "--join", c.Topology().JoinAddresses()[0])
	require.Equal(t, exit.Removed, code, errs)
}

func TestUnitKeepsARemovedNodeStopped(t *testing.T) {
	unit, err := os.ReadFile("../../deploy/systemd/kring-node.service")
	require.NoError(t, err)
	require.Contains(t, string(unit), fmt.Sprintf("\nRestartPreventExitStatus=%d\n", exit.Removed))
	found := regexp.MustCompile(`\nExecStopPost=\+/bin/sh -c '(.*)'\n`).FindStringSubmatch(string(unit))
	require.NotNil(t, found)
	script := strings.NewReplacer("$$", "$", "%n", "kring-node.service", "systemctl", "echo").Replace(found[1])
	for status, want := range map[string]string{
		strconv.Itoa(exit.Removed): "--no-reload disable kring-node.service\n", "0": "", "1": "", "2": "", "KILL": "",
	} {
		shell := exec.CommandContext(t.Context(), "/bin/sh", "-c", script)
		shell.Env = []string{"EXIT_STATUS=" + status}
		out, err := shell.CombinedOutput()
		require.NoError(t, err, status)
		require.Equal(t, want, string(out), status)
	}
}
