package rest

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/ring/concern"
)

// maxHeartbeatAge is the age above which a heartbeat shows that a node may have failed. It is far above the interval of
// a healthy node's heartbeats. The partition map lists a node as up for a while after its failure.
const maxHeartbeatAge = time.Second

// Health checks the cluster once. ok is true if every partition serves requests, all copies are in sync or sidelined on
// live nodes, no operation is moving copies, and the coordinators have a leader. Otherwise missing says what is wrong.
func (c *Client) Health(ctx context.Context) (ok bool, missing string, err error) {
	cluster, err := c.Cluster(ctx)
	if err != nil {
		return false, "", err
	}
	if cluster.Health != api.HealthHealthy && !onlySidelined(cluster) {
		return false, cluster.Summary(), nil
	}
	operations, err := c.Operations(ctx)
	if err != nil {
		return false, "", err
	}
	if missing = runningChange(operations); missing != "" {
		return false, missing, nil
	}
	if n := cluster.Partitions.JoiningCopies; n != nil && *n > 0 {
		return false, fmt.Sprintf("%d copies are being brought up to date", *n), nil
	}
	members, err := c.Members(ctx)
	if err != nil {
		return false, "", err
	}
	missing = unhealthyReason(members, cluster.Partitions.Total)
	return missing == "", missing, nil
}

// runningChange describes an operation that will move further copies without an operator, or returns "". Between two of
// its plans no copy is joining. An operation that is paused or waits may do so for ever, so it does not count.
func runningChange(all *api.Operations) string {
	for i := range all.Operations {
		op := &all.Operations[i]
		if op.Progress == nil || op.Label() != "running" {
			continue
		}
		for j := range all.Operations {
			if all.Operations[j].ID == op.PartOf && all.Operations[j].Whole().Progress != nil {
				op = &all.Operations[j]
			}
		}
		op = op.Whole()
		return fmt.Sprintf("operation %d is running: %d of %d copies have moved", op.ID,
			max(op.CopiesTotal-op.Progress.CopiesLeft, 0), op.CopiesTotal)
	}
	return ""
}

// onlySidelined reports whether sidelined nodes alone make the cluster degraded. Their copies count, so any other node may stop.
func onlySidelined(c *api.Cluster) bool {
	return c.Health == api.HealthDegraded && len(c.Problems) == 0 && c.Coordinators != nil && c.Coordinators.Up == c.Coordinators.Total &&
		!slices.ContainsFunc(c.Concerns, func(one api.Concern) bool { return one.Degrades && one.Kind != string(concern.Sidelined) }) &&
		!slices.ContainsFunc(c.NodeProblems, func(n api.NodeProblem) bool { return n.Kind != "sidelined" && n.Copies+n.JoiningCopies > 0 })
}

// Condition is a check for Wait. If it is not ok, missing says why.
type Condition = func(ctx context.Context) (ok bool, missing string, err error)

// All returns a condition that checks the conditions in order, and reports the first that does not hold.
func All(conditions ...Condition) Condition {
	return func(ctx context.Context) (bool, string, error) {
		for _, condition := range conditions {
			if ok, missing, err := condition(ctx); !ok || err != nil {
				return false, missing, err
			}
		}
		return true, "", nil
	}
}

// GatewaysReady checks that each of several addresses has a gateway that is ready. Other requests pass over a gateway
// that is down, and the cluster forgets one that has stopped. A proxy that hides /readyz counts as ready.
func (c *Client) GatewaysReady(ctx context.Context) (ok bool, missing string, err error) {
	if len(c.addresses) == 1 { // all other requests go there
		return true, "", nil
	}
	isReady := func(base *url.URL) bool {
		probe, cancel := context.WithTimeout(ctx, probeTimeout)
		defer cancel()
		status := c.readiness(probe, base)
		return status != 0 && status < http.StatusInternalServerError
	}
	for _, bases := range c.addresses {
		if !slices.ContainsFunc(bases, isReady) {
			missing = fmt.Sprintf("the gateway at %s is not ready: start it, or take it out of --addr", bases[0].Host)
			return false, missing, ctx.Err()
		}
	}
	return true, "", nil
}

// StableHealthCheck returns a check for Wait. It is ok once Health and the further conditions have held for duration. A
// node that has just stopped counts as healthy for a moment. A duration of at least a second detects it.
func (c *Client) StableHealthCheck(duration time.Duration, further ...Condition) Condition {
	var since time.Time
	check := All(c.Health, All(further...))
	return func(ctx context.Context) (bool, string, error) {
		ok, missing, err := check(ctx)
		if !ok || err != nil {
			since = time.Time{}
			return false, missing, err
		}
		now := time.Now()
		if since.IsZero() {
			since = now
		}
		if left := duration - now.Sub(since); left > 0 {
			return false, fmt.Sprintf("the cluster is healthy, and must stay so for %s", duration), nil
		}
		return true, "", nil
	}
}

// unhealthyReason returns what is wrong according to the reports of the members. It is empty if the cluster is healthy.
func unhealthyReason(m *api.Members, partitions int) string {
	if !slices.ContainsFunc(m.Coordinators, func(c api.Coordinator) bool { return c.Leader }) {
		return "the coordinators have no leader"
	}
	for i := range m.Nodes {
		n := &m.Nodes[i]
		if n.Report == nil || n.Copies+n.Report.StandbyCopies == 0 {
			continue
		}
		if ago := time.Duration(n.Report.HeartbeatMillisAgo) * time.Millisecond; ago > maxHeartbeatAge || n.IsDown() {
			return fmt.Sprintf("node %s was last seen %s ago", n.Node, ago.Round(100*time.Millisecond))
		}
	}
	if open := m.Open(); open < partitions {
		return fmt.Sprintf("%d of %d partitions are open", open, partitions)
	}
	return ""
}
