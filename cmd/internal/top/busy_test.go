package top

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/gateway/api"
)

var busyAnswer = `{"clients":[{"client":"token shop","reads_per_second":4100,"writes_per_second":860,"bytes_per_second":5000000}],
	"prefixes":[{"prefix":"users/","reads_per_second":4100,"bytes_per_second":4200000}],"keys":[
	{"key":"users/42","partition":3,"node":"n1","reads_per_second":4100},
	{"key":"\u001b[2J` + strings.Repeat("long/", 20) + `","partition":700,"node":"n2","writes_per_second":800},
	{"key_base64":"AP8","partition":0,"node":"n1","writes_per_second":60}],
	"partitions":[{"partition":3,"node":"n1","reads_per_second":4210},{"partition":9,"node":"n4","reads_per_second":950}]}`

func busy(t testing.TB) *Snapshot {
	s := healthy(t)
	s.Busy = parse[api.Busy](t, busyAnswer)
	return s
}

func TestBusyKeysNeedAnAdministrator(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != api.BusyPath || r.Header.Get("Authorization") != "Bearer root" {
			w.WriteHeader(http.StatusForbidden)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprint(w, busyAnswer)
	}))
	t.Cleanup(server.Close)
	with := func(token string) *Watcher {
		w, err := NewWatcher(Config{Addresses: []string{server.URL}, Options: rest.Options{Token: token}, Interval: time.Hour, Timeout: waitTimeout})
		require.NoError(t, err)
		return w
	}
	var first, running sync.WaitGroup
	t.Cleanup(running.Wait)
	admin := with("root")
	running.Go(func() { admin.Run(t.Context()) })
	<-admin.Ready()
	require.Len(t, busiestRows(admin.Snapshot()), 6)

	reader := with("reader")
	first.Add(1)
	reader.pollBusy(t.Context(), &first) // returns after the first refusal
	require.Empty(t, busiestRows(reader.Snapshot()))
}
