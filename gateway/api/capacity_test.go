package api

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestCapacityNamesTheScarcestResourceFirst(t *testing.T) {
	cpu := func(id string, percent uint32, sharedWith int) *Bottleneck {
		return &Bottleneck{Node: id, Resource: "cpu", Percent: percent, SharedWith: sharedWith}
	}
	for want, c := range map[string]Capacity{
		"n1 needs 0% of its CPU":  {Busiest: cpu("n1", 0, 0), Gateway: cpu("g1", 3, 0)},
		"n1 needs 60% of its CPU": {Busiest: cpu("n1", 60, 0), Gateway: cpu("g1", 59, 0)},
		"gateway g1 needs 70% of its CPU: to grow, add gateways first; n1 needs 9% of its CPU": {
			Busiest: cpu("n1", 9, 0), Gateway: cpu("g1", 70, 0),
		},
		"gateway g1 needs 70% of its CPU (shared with 3 other members): to grow, give it cores of its own; " +
			"n1 needs 70% of its CPU (shared with 3 other members)": {
			Busiest: cpu("n1", 70, 3), Gateway: cpu("g1", 70, 3),
		},
		"n1 needs 90% of its CPU (it waits for cores that other programs take)": {
			Busiest: &Bottleneck{Node: "n1", Resource: "cpu", Percent: 90, Waiting: true},
		},
	} {
		require.Equal(t, want, c.Text())
	}
}
