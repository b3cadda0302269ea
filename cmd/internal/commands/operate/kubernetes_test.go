package operate

import (
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/gateway/api"
)

func TestCheckRemoved(t *testing.T) {
	var members api.Members
	require.NoError(t, json.Unmarshal([]byte(`{"nodes": [{"node": "n1"}, {"node": "n2"}], "coordinators": [{"id": "c1"}]}`), &members))
	require.ErrorContains(t, checkRemoved(&members, []string{"n3"}), "no coordinator answers")
	members.CoordinatorsReachable = true
	require.NoError(t, checkRemoved(&members, []string{"n3", "c2"}))
	require.ErrorContains(t, checkRemoved(&members, []string{"n2", "n3", "c1"}), "run 'kring remove n2 --yes --wait' and 'kring coordinator remove c1'")
}
