package admin

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestForceReachesTheCoordinators(t *testing.T) {
	h := start(t)
	for i, query := range []string{"", "?force=true"} {
		require.Equal(t, 202, h.post("/v1/operations"+query, `{"kind":"drain","node":"n3"}`).StatusCode)
		require.Equal(t, query != "", h.control.operations[i].GetForce())
	}
	require.Equal(t, 400, h.post("/v1/operations?force=maybe", `{"kind":"drain","node":"n3"}`).StatusCode)
}
