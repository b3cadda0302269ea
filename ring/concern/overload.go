package concern

import kringv1 "github.com/kringdb/kring/proto/kring/v1"

// OfOverloadBy returns the concern of a member that has recently refused so many requests a second for overload; none
// for 0. client causes the most load; empty: not known.
func OfOverloadBy(refusedPerSecond float64, client string) []*kringv1.Concern {
	if refusedPerSecond == 0 {
		return nil
	}
	if client != "" {
		client = ", and its busiest client is " + client
	}
	return []*kringv1.Concern{New(Overload, "send fewer requests, or add nodes and gateways",
		"is overloaded: it has refused %.0f requests a second%s", max(refusedPerSecond, 1), client)}
}
