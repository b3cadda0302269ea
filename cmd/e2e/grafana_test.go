package e2e

import (
	"encoding/json"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/local"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/internal/testkit/slowtest"
)

// TestGrafanaShowsAJoin asks a real Prometheus for every panel of the dashboard, while a node joins and afterwards.
func TestGrafanaShowsAJoin(t *testing.T) {
	slowtest.Mark(t)
	t.Parallel()
	program, err := exec.LookPath("prometheus")
	if err != nil {
		program, err = exec.LookPath("../../bin/deploy/bin/prometheus")
	}
	if err != nil {
		t.Skip("no prometheus in PATH: deploy/test/tools installs it")
	}
	f := startInProcess(t, local.TopologySpec{Coordinators: 1, Nodes: 3, Gateways: 1, Partitions: 32})
	_, err = f.rest[0].SetLimits(t.Context(), api.Limits{Paused: true})
	require.NoError(t, err)
	_, err = f.AddNode(filepath.Dir(f.Topology().MembersWithRole(local.Node)[0].Data), nil)
	require.NoError(t, err)
	g := &grafana{t: t, address: startPrometheus(t, program, f.Topology())}
	g.readPanels()

	g.await("Copies", map[string]float64{"n1": 32, "n2": 32, "n3": 32, "n4": 0})
	var planned *api.Rebalance
	await.Until(t, "the join has a plan", func() bool {
		planned, err = f.rest[0].Rebalance(t.Context())
		return err == nil && planned.MovesLeft > 0
	})
	g.await("Remaining moves", map[string]float64{"held": float64(planned.MovesLeft), "waiting": 0, "under_way": 0})
	for title := range g.panels {
		g.series(title) // every query is valid
	}
	for title, members := range map[string]int{
		"Disk queue depth": 4, "Primaries": 4, "Free disk space": 4, "Disk latency, 99%": 4, "Memory": 6, "CPU": 6,
	} {
		await.Until(t, title+" names its members", func() bool {
			shown := g.series(title)
			_, named := shown["n4"]
			return named && len(shown) == members
		})
	}
	require.Positive(t, g.series("Windows between nodes")["n1 to n2, bulk"])
	require.Len(t, g.series("Windows of gateways"), 2)
	_, err = f.rest[0].SetLimits(t.Context(), api.Limits{})
	require.NoError(t, err)
	g.await("Remaining moves", map[string]float64{"held": 0, "waiting": 0, "under_way": 0})
	after := map[string]float64{}
	for _, n := range planned.Nodes {
		after[n.Node] = float64(n.CopiesAfter)
	}
	g.await("Copies", after)
}

// startPrometheus scrapes all members until the test ends, and returns its address.
func startPrometheus(t *testing.T, program string, layout *local.Topology) string {
	dir := t.TempDir()
	var targets []string
	for i := range layout.Members {
		targets = append(targets, strconv.Quote(strings.TrimPrefix(layout.Members[i].Endpoint(), "http://")))
	}
	config := fmt.Sprintf("global: {scrape_interval: 1s}\nscrape_configs: [{job_name: kring, static_configs: [{targets: [%s]}]}]\n", strings.Join(targets, ", "))
	require.NoError(t, os.WriteFile(filepath.Join(dir, "prometheus.yaml"), []byte(config), 0o600))
	free, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	require.NoError(t, free.Close())
	cmd := exec.Command(program, "--config.file", filepath.Join(dir, "prometheus.yaml"), "--storage.tsdb.path", filepath.Join(dir, "data"),
		"--web.listen-address", free.Addr().String())
	require.NoError(t, cmd.Start())
	t.Cleanup(func() {
		require.NoError(t, cmd.Process.Kill())
		_ = cmd.Wait() // it was killed
	})
	address := "http://" + free.Addr().String()
	await.Until(t, "Prometheus is ready", func() bool {
		answer, err := http.Get(address + "/-/ready")
		return err == nil && answer.Body.Close() == nil && answer.StatusCode == http.StatusOK
	})
	return address
}

// grafana evaluates panels as Grafana does.
type grafana struct {
	t       *testing.T
	address string
	panels  map[string][]panelQuery
}

type panelQuery struct{ Expr, LegendFormat string }

func (g *grafana) readPanels() {
	text, err := os.ReadFile("../../deploy/monitoring/dashboard.json")
	require.NoError(g.t, err)
	var board struct {
		Panels []struct {
			Title   string
			Targets []panelQuery
		}
	}
	require.NoError(g.t, json.Unmarshal(text, &board))
	g.panels = map[string][]panelQuery{}
	for _, p := range board.Panels {
		g.panels[p.Title] = p.Targets
	}
}

// series returns the present values of a panel by their legends.
func (g *grafana) series(title string) map[string]float64 {
	variables, shown := strings.NewReplacer("$job", "kring", "$namespace", "", "$cluster", "", "$__rate_interval", "1m"), map[string]float64{}
	for _, q := range g.panels[title] {
		answer, err := http.PostForm(g.address+"/api/v1/query", url.Values{"query": {variables.Replace(q.Expr)}})
		require.NoError(g.t, err)
		var body struct {
			Error string
			Data  struct {
				Result []struct {
					Metric map[string]string
					Value  [2]any
				}
			}
		}
		require.NoError(g.t, json.NewDecoder(answer.Body).Decode(&body))
		require.NoError(g.t, answer.Body.Close())
		require.Empty(g.t, body.Error, title)
		for _, r := range body.Data.Result {
			legend := q.LegendFormat
			for name, value := range r.Metric {
				legend = strings.ReplaceAll(legend, "{{"+name+"}}", value)
			}
			shown[legend], err = strconv.ParseFloat(fmt.Sprint(r.Value[1]), 64)
			require.NoError(g.t, err)
		}
	}
	return shown
}

func (g *grafana) await(title string, want map[string]float64) {
	var shown map[string]float64
	defer func() { g.t.Logf("%s: %v", title, shown) }()
	await.Until(g.t, fmt.Sprint(title, " shows ", want), func() bool {
		shown = g.series(title)
		return maps.Equal(want, shown)
	})
}
