package chaos

import (
	"context"
	"fmt"
	"net/http"

	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"

	"github.com/kringdb/kring/bench/faults"
)

var _ faults.Locks = (*Cluster)(nil)

// Locked implements faults.Locks. It reads the node's metrics.
func (c *Cluster) Locked(ctx context.Context, id string) (keys, decisions int, err error) {
	m, ok := c.cluster.Topology().Member(id)
	if !ok {
		return 0, 0, fmt.Errorf("no member is called %s", id)
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, m.Endpoint()+"/metrics", nil)
	if err != nil {
		return 0, 0, err
	}
	response, err := c.http.Do(request)
	if err != nil {
		return 0, 0, err
	}
	defer response.Body.Close()
	parser := expfmt.NewTextParser(model.UTF8Validation)
	families, err := parser.TextToMetricFamilies(response.Body)
	if err != nil {
		return 0, 0, fmt.Errorf("metrics of %s: %w", id, err)
	}
	locked, kept := families["kring_node_locked_keys"].GetMetric(), families["kring_node_transaction_decisions"].GetMetric()
	if len(locked) != 1 || len(kept) != 1 {
		return 0, 0, fmt.Errorf("%s has no metrics of locks", id)
	}
	return int(locked[0].GetGauge().GetValue()), int(kept[0].GetGauge().GetValue()), nil
}
