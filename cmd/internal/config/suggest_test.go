package config

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestSimilar(t *testing.T) {
	names := []string{"get", "put", "del", "status", "coordinator", "coordinators", "remove", "replace", "replicas", "rebalance", "min-insync", "timeout"}
	for typed, want := range map[string][]string{
		"gte": {"get"}, "GET": {"get"}, "gett": {"get"}, "puy": {"put"}, "statsu": {"status"}, "stat": {"status"}, "min-in-sync": {"min-insync"},
		"mininsync": {"min-insync"}, "tiemuot": {"timeout"}, "coord": {"coordinator", "coordinators"}, "replica": {"replicas"},
		"re": nil, "g": nil, "": nil, "whatever": nil, "xyz": nil,
	} {
		require.Equal(t, want, SimilarNames(typed, names), typed)
	}
}

func TestDistance(t *testing.T) {
	for _, test := range []struct {
		a, b string
		want int
	}{{"", "", 0}, {"", "abc", 3}, {"abc", "", 3}, {"abc", "abc", 0}, {"abc", "acb", 1}, {"kitten", "sitting", 3}, {"ab", "ba", 1}} {
		require.Equal(t, test.want, editDistance(test.a, test.b), "%s %s", test.a, test.b)
	}
}
