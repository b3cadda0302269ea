package concern

import kringv1 "github.com/kringdb/kring/proto/kring/v1"

// OfOverload returns the concern of a member that has recently refused so many requests a second for overload; none for 0.
func OfOverload(refusedPerSecond float64) []*kringv1.Concern {
	if refusedPerSecond == 0 {
		return nil
	}
	return []*kringv1.Concern{New(Overload, "send fewer requests, or add nodes and gateways",
		"is overloaded: it has refused %.0f requests a second", max(refusedPerSecond, 1))}
}
