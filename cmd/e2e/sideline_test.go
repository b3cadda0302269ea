package e2e

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/internal/testkit/browser"
	"github.com/kringdb/kring/internal/testkit/slowtest"
)

// TestSideline follows an operator who sidelines a node and loses another one. The result depends on no latency.
func TestSideline(t *testing.T) {
	slowtest.Mark(t)
	t.Parallel()
	data := filepath.Join(t.TempDir(), "cluster")
	d := startDev(t, "--data", data)
	node := func(id int) api.Node { return decoded[api.Members](t, d.ok(t, "members", "-o", "json")).Nodes[id-1] }
	require.Regexp(t, `automatic +off`, d.ok(t, "sideline", "--auto", "off"))
	_, code := d.kring(t, nil, "sideline", "n9")
	require.NotZero(t, code)
	_, code = d.kring(t, nil, "sideline", "--end")
	require.Equal(t, exit.Usage, code)

	require.Contains(t, d.ok(t, "sideline", "n3"), "an operator asked for it")
	_, code = d.kring(t, nil, "sideline", "n2")
	require.Equal(t, exit.Failed, code, "one of three nodes is enough")
	await.Until(t, "n3 has only sidelined copies", func() bool { n := node(3); return n.Sidelined && n.Copies == 0 && n.Primaries == 0 })
	require.Contains(t, strings.Join(strings.Fields(d.ok(t, "status")), " "), "node n3 is sidelined")
	require.Regexp(t, `sidelined +n3 is sidelined`, d.ok(t, "events"))
	d.ok(t, "put", "greeting", "hello")

	d.ok(t, "dev", "kill", "n2", "--data", data)
	await.Until(t, "n3 takes the place of n2", func() bool { return node(2).Copies == 0 })
	d.ok(t, "put", "answer", "42")
	d.ok(t, "dev", "start", "n2", "--data", data)
	await.Until(t, "n3 steps aside again", func() bool { return node(3).Copies == 0 })

	d.ok(t, "sideline", "n3", "--end")
	d.ok(t, "wait", "--healthy")
	require.Equal(t, "hello", d.ok(t, "get", "greeting"))
	require.Equal(t, "42", d.ok(t, "get", "answer"))
	d.stop(t)
}

// TestSlowNodeIsSidelined makes a node slow as a newcomer would. On a busy machine, all nodes may be slow for a while. The test then
// takes longer.
func TestSlowNodeIsSidelined(t *testing.T) {
	slowtest.Mark(t)
	data := filepath.Join(t.TempDir(), "cluster")
	d := openDashboard(t, browser.Open(t), startDev(t, "--data", data))
	d.dev.ok(t, "dev", "slow", "n3", "--data", data)
	await.Until(t, "n3 is sidelined", func() bool {
		d.dev.ok(t, "put", "greeting", "hello")
		return strings.Contains(d.dev.ok(t, "sideline"), "\nn3 ")
	})
	d.UntilText("#story", "n3 is sidelined. No request waits for it")
	require.Empty(t, d.Audit())
	d.Click("Heal n3")
	d.Until(`document.querySelector('[aria-label="Slow n3"]') !== null`)
	d.dev.ok(t, "sideline", "--auto", "off")
	d.UntilText("#status", "healthy")
	require.Empty(t, d.Faults())
	d.dev.stop(t)
}
