package gateway

import (
	"cmp"
	"context"
	"net/http"
	"time"

	"github.com/kringdb/kring/gateway/api"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/client"
)

// CheckedNodes is implemented by a Backend that can also start and follow the nodes' background check, such as
// *client.Client.
type CheckedNodes interface {
	Check(ctx context.Context, start bool) []client.NodeCheck
}

const checkTimeout = 3 * time.Second

// serveCheck returns the state of the background check. A POST starts a check first.
func (g *Gateway) serveCheck(x *exchange, r *http.Request) error {
	q, err := parseQuery(r.URL.RawQuery, "timeout")
	if err != nil {
		return err
	}
	timeout, err := g.timeoutOf(r, &q)
	if err != nil {
		return err
	}
	table := g.config.Client.Table()
	if table == nil || !table.Formed() {
		return g.noTable()
	}
	nodes, ok := g.config.Client.(CheckedNodes)
	if !ok {
		return kverr.New(kverr.Unavailable, "this gateway cannot ask the nodes for their checks")
	}
	ctx, cancel := context.WithTimeout(g.forwarding(r), cmp.Or(timeout, checkTimeout))
	defer cancel()
	return x.sendJSON(viewCheck(table, nodes.Check(ctx, r.Method == http.MethodPost)))
}

func viewCheck(table *ring.Table, answers []client.NodeCheck) api.Check {
	v := api.Check{Nodes: []api.NodeCheck{}, Silent: []api.Silent{}}
	for _, a := range answers {
		if a.Err == nil {
			v.Nodes = append(v.Nodes, viewNodeCheck(a.Node, a.State))
		} else if !idle(table, a.Node) {
			v.Silent = append(v.Silent, api.Silent{Node: string(a.Node), Error: a.Err.Error()})
		}
	}
	return v
}

func viewNodeCheck(node ring.NodeID, s *kringv1.CheckState) api.NodeCheck {
	v := api.NodeCheck{
		Node: string(node), Store: hex64(s.GetReplica().GetStoreId()), Completed: s.GetCompleted(), Running: s.GetRunning(),
		Bytes: s.GetBytes(), Partitions: s.GetPartitions(), PartitionsLeft: s.GetPartitionsLeft(), NotCompared: s.GetNotCompared(),
		Differences: []api.Difference{}, Damage: s.GetDamage(), CompletedAt: timeOf(s.GetCompletedUnixMillis()),
	}
	for _, d := range s.GetDifferences() {
		difference := api.Difference{Partition: d.GetPartition(), From: []string{}}
		for _, r := range d.GetFrom() {
			difference.From = append(difference.From, r.GetNodeId())
		}
		v.Differences = append(v.Differences, difference)
	}
	return v
}

func viewChecked(nodes []*kringv1.NodeInfo) *api.Checked {
	var v *api.Checked
	for _, n := range nodes {
		if n.GetLoad() == nil || n.GetCopies() == 0 || ring.MemberState(n.GetMember().GetState()) == ring.MemberDown {
			continue
		}
		v = cmp.Or(v, &api.Checked{})
		if n.GetLoad().GetChecking() {
			v.Running++
		}
		if at := timeOf(n.GetLoad().GetCheckedUnixMillis()); at.IsZero() {
			v.Never++
		} else if v.Oldest.IsZero() || at.Before(v.Oldest) {
			v.Oldest = at
		}
	}
	return v
}

// Check returns nil until there is a Backend, and if it does not implement CheckedNodes.
func (o *Opening) Check(ctx context.Context, start bool) []client.NodeCheck {
	if b := o.backend.Load(); b != nil {
		if nodes, ok := (*b).(CheckedNodes); ok {
			return nodes.Check(ctx, start)
		}
	}
	return nil
}
