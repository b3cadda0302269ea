package member

import (
	"encoding/json"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/coordinator"
	"github.com/kringdb/kring/gateway"
)

const monitoring = "../../../deploy/monitoring"

var (
	metricNames = regexp.MustCompile(`\b(kring|process|go)_[a-z0-9_]+`)
	describedAs = regexp.MustCompile(`fqName: "([^"]+)"`)
	histogram   = regexp.MustCompile(`_(bucket|sum|count)$`)
)

// exported returns the names of all metrics that members register.
func exported(t *testing.T) map[string]bool {
	t.Helper()
	common := CommonConfig{
		ID: "m1", ClusterName: "monitoring", Gossip: "127.0.0.1:0", Join: []string{"127.0.0.1:1"}, Logger: slog.New(slog.DiscardHandler),
	}
	node, err := NewNode(NodeConfig{
		CommonConfig: common, Data: t.TempDir(), Listen: "127.0.0.1:0",
		HTTP: &HTTP{Listen: "127.0.0.1:0", MaxValueBytes: gateway.DefaultConfig().MaxValueBytes},
	})
	require.NoError(t, err)
	defaults := coordinator.DefaultConfig()
	coordinator, err := NewCoordinator(CoordinatorConfig{
		CommonConfig: common, Data: t.TempDir(), Listen: "127.0.0.1:0", Raft: "127.0.0.1:0", BootstrapCoordinators: 1, BootstrapNodes: 1,
		Partitions: defaults.Partitions, Replicas: 1, MinInSync: 1,
	})
	require.NoError(t, err)
	names := map[string]bool{"kring_identity_expiry_timestamp_seconds": true} // only with an identity
	for _, m := range []*Member{node, coordinator} {
		all := make(chan *prometheus.Desc)
		go func() { defer close(all); m.registry.Describe(all) }()
		for d := range all {
			names[describedAs.FindStringSubmatch(d.String())[1]] = true
		}
		require.NoError(t, m.Abandon())
	}
	return names
}

// TestMonitoringNamesMetrics: the alerts and the dashboard use metrics that exist.
func TestMonitoringNamesMetrics(t *testing.T) {
	names := exported(t)
	for _, file := range []string{"alerts.yaml", "dashboard.json"} {
		text, err := os.ReadFile(filepath.Join(monitoring, file))
		require.NoError(t, err)
		found := metricNames.FindAllString(string(text), -1)
		require.NotEmpty(t, found, file)
		for _, name := range found {
			require.True(t, names[name] || names[histogram.ReplaceAllString(name, "")], "%s: no member has the metric %s", file, name)
		}
	}
}

// TestPanelsShowOneCluster: every metric in the dashboard has the selector of the chosen cluster.
func TestPanelsShowOneCluster(t *testing.T) {
	text, err := os.ReadFile(filepath.Join(monitoring, "dashboard.json"))
	require.NoError(t, err)
	var dashboard struct {
		Panels []struct{ Targets []struct{ Expr string } }
	}
	require.NoError(t, json.Unmarshal(text, &dashboard))
	metrics := 0
	for _, panel := range dashboard.Panels {
		for _, target := range panel.Targets {
			found := len(metricNames.FindAllString(target.Expr, -1))
			require.Equal(t, found, strings.Count(target.Expr, `{job="$job", namespace="$namespace", cluster="$cluster"`), target.Expr)
			metrics += found
		}
	}
	require.NotZero(t, metrics)
}

// TestAlertsKeepClustersApart: every aggregation keeps the labels that name a cluster.
func TestAlertsKeepClustersApart(t *testing.T) {
	text, err := os.ReadFile(filepath.Join(monitoring, "alerts.yaml"))
	require.NoError(t, err)
	found := regexp.MustCompile(`\b(?:sum|min|max|avg|count|group|absent)(?: ?\(| (?:by|without) \().{0,23}`).FindAllString(string(text), -1)
	require.NotEmpty(t, found)
	for _, aggregation := range found {
		require.Contains(t, aggregation, " by (cluster, namespace, job")
	}
}
