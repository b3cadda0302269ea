package admin

import (
	"encoding/json"
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/gateway/api"
)

func TestRaiseLevel(t *testing.T) {
	h := start(t)
	raise := func(body string) *answer { return h.do(http.MethodPut, "/v1/cluster/level", []byte(body)) }
	a := raise(`{"level":0}`)
	require.Equal(t, 409, a.StatusCode, "%s", a.body)
	require.Contains(t, a.problem(t).Detail, "node n3 runs an older release")
	require.Equal(t, 400, raise(`{"level":99}`).StatusCode)
	h.control.upgraded = true
	a = raise(`{"level":1}`)
	require.Equal(t, 200, a.StatusCode, "%s", a.body)
	var v api.Level
	require.NoError(t, json.Unmarshal(a.body, &v))
	require.Equal(t, api.Level{Level: 1, Newest: 1, HeldBack: []string{}}, v)
}
