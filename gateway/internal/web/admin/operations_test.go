package admin

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/text/encoding/unicode"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/proto/kverr"
)

func (h *harness) post(target, body string, headers ...string) *answer {
	h.t.Helper()
	return h.do(http.MethodPost, target, []byte(body), headers...)
}

func TestOperationsAreResources(t *testing.T) {
	h := start(t)
	a := h.post("/v1/operations", `{"kind":"drain","node":"n3"}`)
	require.Equal(t, 202, a.StatusCode, "%s", a.body)
	require.Equal(t, "/v1/operations/812", a.Header.Get("Location"))
	var op api.Operation
	require.NoError(t, json.Unmarshal(a.body, &op))
	require.Equal(t, []string{"drain", "n3", "running"}, []string{op.Kind, op.Node, op.State})
	op = api.Operation{}
	h.json(a.Header.Get("Location"), &op)
	require.Equal(t, &api.Progress{Percent: 67, CopiesLeft: 1, CopiesMoving: 1, BytesLeft: 1 << 20, BytesPerSecond: 1 << 21, EtaMillis: 500, Label: "running"}, op.Progress)
	require.Equal(t, int64(twinStarted), op.Started.UnixMilli())
	require.Nil(t, op.Ended)

	for verb, state := range map[string]string{"pause": "paused", "resume": "running"} {
		a = h.post("/v1/operations/812/"+verb, "")
		require.Equal(t, 200, a.StatusCode, "%s", a.body)
		require.NoError(t, json.Unmarshal(a.body, &op))
		require.Equal(t, state, op.State)
	}
	require.Equal(t, 200, h.post("/v1/operations/812/cancel", "").StatusCode)
	a = h.post("/v1/operations/812/cancel", "")
	require.Equal(t, 409, a.StatusCode)
	require.Equal(t, kverr.OutcomeNone, a.problem(t).Outcome)
	require.Equal(t, 202, h.post("/v1/operations", `{"kind":"set_replication","replicas":2}`).StatusCode)
	var all api.Operations
	h.json("/v1/operations", &all)
	require.Len(t, all.Operations, 2)
	require.Equal(t, "set_replication", all.Operations[0].Kind, "newest first")
	require.NotNil(t, all.Operations[1].Ended)
	require.Nil(t, all.Operations[1].Progress)

	a = h.post("/v1/operations", `{"kind":"set_zone","node":"n3","none":true}`)
	require.Equal(t, 202, a.StatusCode, "%s", a.body)
	require.True(t, h.control.operations[2].GetNoZone())
	require.Contains(t, string(a.body), `"none": true`)

	var plan api.Plan
	a = h.post("/v1/operations?dry_run=true", `{"kind":"drain","node":"n3"}`)
	require.Equal(t, 200, a.StatusCode, "%s", a.body)
	require.Empty(t, a.Header.Get("Location"))
	require.NoError(t, json.Unmarshal(a.body, &plan))
	require.EqualValues(t, 2, plan.Copies)
	require.Equal(t, "drain", plan.Moves[0].Reason)
	h.json("/v1/operations", &all)
	require.Len(t, all.Operations, 3, "nothing was started")
}

func TestADryRunThatCannotFinishFails(t *testing.T) {
	h := start(t)
	a := h.post("/v1/operations?dry_run=true", `{"kind":"drain","nodes":["n3","n4"]}`)
	require.Equal(t, 409, a.StatusCode, "%s", a.body)
	p := a.problem(t)
	require.Equal(t, "the disk of n2 has no room", p.Detail)
	require.Equal(t, &api.Verdict{Obstacle: p.Detail, Warnings: []string{}}, p.Plan.Verdict)
	require.Equal(t, &api.Sizes{Before: 9, After: 2}, p.Plan.Nodes[0].DiskFree)

	require.Equal(t, 202, h.post("/v1/operations", `{"kind":"drain","nodes":["n3","n4"]}`).StatusCode)
	require.Empty(t, h.control.operations[0].GetNodeId(), "a leader of an older release must not drain only the first")
	require.Equal(t, 400, h.post("/v1/operations", `{"kind":"drain","node":"n3","nodes":["n4"]}`).StatusCode)
	require.Equal(t, 400, h.post("/v1/operations", `{"kind":"undrain","nodes":["n3","n4"]}`).StatusCode)
}

func TestOperationsRefused(t *testing.T) {
	h := start(t)
	for name, test := range map[string]struct {
		method, target, body string
		status               int
		code, says           string
	}{
		"no body":        {"POST", "/v1/operations", "", 400, "bad_request", "the body is empty"},
		"no JSON":        {"POST", "/v1/operations", "kind=drain", 400, "bad_request", `'k' is not expected in line 1, column 1`},
		"more than JSON": {"POST", "/v1/operations", `{"kind":"drain","node":"n3"} {}`, 400, "bad_request", "more after the JSON"},
		"a mark alone":   {"POST", "/v1/operations", "\ufeff", 400, "bad_request", `the body is empty: send JSON such as {"kind":"drain"`},
		"half of it":     {"POST", "/v1/operations", `{"kind":"drain",`, 400, "bad_request", "ends in the middle"},
		"a comma too many": {
			"POST", "/v1/operations", "{\n \"kind\":\"drain\",}", 400, "bad_request", `'}' is not expected in line 2, column 17`,
		},
		"number in quotes": {
			"POST", "/v1/operations", `{"kind":"set_weight","node":"n3","weight":"200"}`, 400, "bad_request",
			"weight must be a whole number from 0 to 4294967295, and is text: leave out the quotes",
		},
		"a fraction":     {"POST", "/v1/operations", `{"kind":"set_weight","node":"n3","weight":1.5}`, 400, "bad_request", "is the number 1.5"},
		"another kind's": {"POST", "/v1/operations", `{"kind":"drain","node":"n3","weight":5}`, 400, "bad_request", "drain does not take weight: it takes node"},
		"no field": {
			"POST", "/v1/operations", `{"kind":"drain","nod":"n3"}`, 400, "bad_request",
			`"nod" is not a field of this call: send some of kind, node, by, weight, zone, none, replicas, min_in_sync`,
		},
		"another kind's flag": {"POST", "/v1/operations", `{"kind":"drain","node":"n3","none":true}`, 400, "bad_request", "drain does not take none"},
		"no settings":         {"PUT", "/v1/cluster/rebalance", "", 400, "bad_request", `the body is empty: send JSON such as {"paused":true}`},
		"no level":            {"PUT", "/v1/cluster/level", "", 400, "bad_request", `the body is empty: send JSON such as {"level":0}`},
		"unknown field":       {"POST", "/v1/operations", `{"kind":"drain","nod":"n3"}`, 400, "bad_request", "nod"},
		"unknown kind":        {"POST", "/v1/operations", `{"kind":"explode"}`, 400, "bad_request", "drain, rebalance, remove, replace, set_groups, set_replication"},
		"no weight":           {"POST", "/v1/operations", `{"kind":"set_weight","node":"n3"}`, 400, "bad_request", "needs the field weight"},
		"no replicas":         {"POST", "/v1/operations", `{"kind":"set_replication","replicas":null}`, 400, "bad_request", "needs the field replicas"},
		"too long":            {"POST", "/v1/operations", strings.Repeat(" ", maxControlBytes+1), 400, "bad_request", "at most 65536"},
		"unknown node":        {"POST", "/v1/operations", `{"kind":"drain","node":"n9"}`, 404, "not_found", "there are n1, n2, n3"},
		"not possible":        {"POST", "/v1/operations", `{"kind":"drain","node":"n1"}`, 409, "conflict", "kring replicas 2"},
		"bad dry_run":         {"POST", "/v1/operations?dry_run=maybe", `{"kind":"drain","node":"n3"}`, 400, "bad_request", "true or false"},
		"bad parameter":       {"POST", "/v1/operations?dryrun=true", `{"kind":"drain","node":"n3"}`, 400, "bad_request", "dry_run"},
		"no such":             {"GET", "/v1/operations/5", "", 404, "not_found", "no operation 5"},
		"no number":           {"GET", "/v1/operations/x", "", 404, "not_found", "have numbers"},
		"change of none":      {"POST", "/v1/operations/5/pause", "", 404, "not_found", "no operation 5"},
		"bad settings":        {"PUT", "/v1/cluster/rebalance", `{"transfers_per_node":1000}`, 400, "bad_request", "1 to 256"},
		"unknown setting":     {"PUT", "/v1/cluster/rebalance", `{"speed":1}`, 400, "bad_request", "speed"},
	} {
		t.Run(name, func(t *testing.T) {
			h.t = t
			a := h.do(test.method, test.target, []byte(test.body))
			require.Equal(t, test.status, a.StatusCode, "%s", a.body)
			p := a.problem(t)
			require.Equal(t, test.code, p.Code)
			require.Contains(t, p.Detail, test.says)
		})
	}
	h.t = t
	h.control.fail = kverr.New(kverr.OutcomeUnknown, "lost the lead")
	require.Equal(t, 504, h.post("/v1/operations", `{"kind":"drain","node":"n3"}`).StatusCode)
	none := start(t, func(c *settings) { c.Control = nil })
	require.Equal(t, 503, none.do(http.MethodGet, "/v1/operations", nil).StatusCode)
	require.Equal(t, 503, none.do(http.MethodGet, "/v1/cluster/events", nil).StatusCode)
}

// TestBodiesAsEditorsSaveThem sends bodies with a byte-order mark, in UTF-16, and with the line ends of Windows.
func TestBodiesAsEditorsSaveThem(t *testing.T) {
	h := start(t)
	const body = "{\r\n  \"kind\": \"drain\",\r\n  \"node\": \"n3\", \"weight\": 0\r\n}\r\n"
	wide, err := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(body)
	require.NoError(t, err)
	for _, text := range []string{body, "\ufeff" + body, wide} {
		a := h.post("/v1/operations?dry_run=yes", text)
		require.Equal(t, 200, a.StatusCode, "%s", a.body)
	}
}

func TestAnOperationIsStartedOnce(t *testing.T) {
	h := start(t)
	body := `{"kind":"drain","node":"n3"}`
	first := h.post("/v1/operations", body, "Idempotency-Key: a")
	again := h.post("/v1/operations", body, "Idempotency-Key: a")
	require.Equal(t, first.Header.Get("Location"), again.Header.Get("Location"))
	for _, header := range [][]string{{"Idempotency-Key: b"}, nil, nil} {
		require.NotEqual(t, first.Header.Get("Location"), h.post("/v1/operations", body, header...).Header.Get("Location"))
	}
	require.Equal(t, 400, h.post("/v1/operations", body, "Idempotency-Key: "+strings.Repeat("k", 256)).StatusCode)
	for token := range h.control.tokens {
		require.Len(t, token, 64, "as much as the coordinators take")
	}
}

func TestRebalance(t *testing.T) {
	h := start(t)
	var v api.Rebalance
	h.json("/v1/cluster/rebalance", &v)
	require.Equal(t, api.Limits{
		TransfersPerNode: 8, Transfers: 64, NodeBytesPerSecond: 64 << 20, RepairFloorBytesPerSecond: 8 << 20,
	}, v.Settings)
	require.Equal(t, "snapshot", v.Transfers[0].Phase)
	require.EqualValues(t, 4100, v.Clients.P99Micros)
	a := h.do(http.MethodPut, "/v1/cluster/rebalance", []byte(`{"paused":true,"guard":{"p99_us":5000}}`))
	require.Equal(t, 200, a.StatusCode, "%s", a.body)
	var s api.Limits
	require.NoError(t, json.Unmarshal(a.body, &s))
	require.True(t, s.Paused)
	require.EqualValues(t, 64, s.Transfers, "the coordinators' answer names the defaults")
	require.EqualValues(t, 5000, h.control.rebalance.GetGuard().GetP99Micros())
}
