package inspect

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/cli/clitest"
	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/gateway/api"
)

func TestEvents(t *testing.T) {
	addr, _ := clitest.Gateway(t, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(api.Events{Events: []api.Event{{ID: 1, Type: "node_down", Text: "n3 is down"}, {ID: 2, Type: "operation", Operation: 812, Text: "a\nb"}}, NewestID: 2})
	})
	code, out, errs := kring("events", "--addr", addr)
	require.Equal(t, exit.OK, code, errs)
	lines := strings.Split(strings.TrimSpace(out), "\n")
	require.Len(t, lines, 2)
	require.Contains(t, lines[0], "node_down      n3 is down")
	require.Contains(t, lines[1], `"a\nb" (operation 812)`, "no event can forge a line")
	_, out, _ = kring("events", "--last", "1", "-o", "json", "--addr", addr)
	var e api.Event
	require.NoError(t, json.Unmarshal([]byte(out), &e))
	require.EqualValues(t, 2, e.ID)
	code, _, errs = kring("events", "--last", "-1", "--addr", addr)
	require.Equal(t, exit.Usage, code)
	require.Contains(t, errs, "must not be negative")
}

func TestSingleMovesAreShownOnRequest(t *testing.T) {
	addr, _ := clitest.Gateway(t, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		require.NoError(t, json.NewEncoder(w).Encode(api.Events{Events: []api.Event{{ID: 1, Type: "operation"}, {ID: 2, Type: "moves"}, {ID: 3, Type: "handover"}}}))
	})
	for flags, lines := range map[string]int{"": 1, "--last 1": 1, "--moves": 3, "-o json": 3} {
		_, out, errs := kring(strings.Fields("events --addr " + addr + " " + flags)...)
		require.Equal(t, lines, strings.Count(out, "\n"), "%s: %s", flags, errs)
	}
}
