package kubernetes

import (
	"context"
	"encoding/json"
	"encoding/pem"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// mock returns a client of an API that the handler plays.
func mock(t *testing.T, handler http.HandlerFunc) *API {
	t.Helper()
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		assert.Equal(t, "Bearer secret", r.Header.Get("Authorization"))
		handler(w, r)
	}))
	t.Cleanup(server.Close)
	dir := t.TempDir()
	authority := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	for name, text := range map[string]string{"token": "secret\n", "namespace": "shop", "ca.crt": string(authority)} {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	host, port, err := net.SplitHostPort(server.Listener.Addr().String())
	require.NoError(t, err)
	api, err := Open(dir, func(name string) string {
		return map[string]string{"KUBERNETES_SERVICE_HOST": host, "KUBERNETES_SERVICE_PORT": port}[name]
	})
	require.NoError(t, err)
	return api
}

func reply(t *testing.T, w http.ResponseWriter, status int, body string) {
	w.WriteHeader(status)
	_, err := io.WriteString(w, body)
	assert.NoError(t, err)
}

const endpoints = `{"items": [{"endpoints": null}, {"endpoints": [{"nodeName": "host1"}, {"nodeName": "host2", "zone": "eu-1b"}]}]}`

func TestZone(t *testing.T) {
	var calls atomic.Int32
	api := mock(t, func(w http.ResponseWriter, r *http.Request) {
		assert.Equal(t, "/apis/discovery.k8s.io/v1/namespaces/shop/endpointslices", r.URL.Path)
		assert.Equal(t, "kubernetes.io/service-name=kring-node", r.URL.Query().Get("labelSelector"))
		if calls.Add(1) == 1 { // the pod is not listed yet
			reply(t, w, http.StatusOK, `{"items": []}`)
			return
		}
		reply(t, w, http.StatusOK, endpoints)
	})
	for machine, want := range map[string]string{"host1": "", "host2": "eu-1b"} {
		zone, err := api.Zone(t.Context(), "kring-node", machine)
		require.NoError(t, err)
		require.Equal(t, want, zone)
	}
}

func TestZoneReportsTheRefusal(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var calls atomic.Int32
	api := mock(t, func(w http.ResponseWriter, _ *http.Request) {
		if calls.Add(1) > 1 {
			cancel()
			return
		}
		reply(t, w, http.StatusForbidden, `{"message": "cannot list endpointslices"}`)
	})
	_, err := api.Zone(ctx, "kring-node", "host1")
	require.ErrorContains(t, err, "403: cannot list endpointslices")
}

func TestCreateSecret(t *testing.T) {
	api := mock(t, func(w http.ResponseWriter, r *http.Request) {
		assert.Equal(t, "POST /api/v1/namespaces/shop/secrets", r.Method+" "+r.URL.Path)
		var secret struct {
			Metadata struct{ Name string }
			Data     map[string][]byte
		}
		assert.NoError(t, json.NewDecoder(r.Body).Decode(&secret))
		assert.Equal(t, "value", string(secret.Data["key"]))
		w.WriteHeader(map[string]int{"new": http.StatusCreated, "old": http.StatusConflict, "refused": http.StatusForbidden}[secret.Metadata.Name])
	})
	data := map[string][]byte{"key": []byte("value")}
	for name, want := range map[string]bool{"new": true, "old": false} {
		created, err := api.CreateSecret(t.Context(), name, nil, data)
		require.NoError(t, err)
		require.Equal(t, want, created)
	}
	_, err := api.CreateSecret(t.Context(), "refused", nil, data)
	require.ErrorContains(t, err, "403: Forbidden")
}

func TestOpenOutsideOfAPod(t *testing.T) {
	_, err := Open(t.TempDir(), func(string) string { return "" })
	require.ErrorContains(t, err, "run this in a pod")
	_, err = Open(t.TempDir(), func(string) string { return "1" })
	require.ErrorContains(t, err, "automountServiceAccountToken")
}

func FuzzZoneIn(f *testing.F) {
	f.Add([]byte(endpoints), "host2")
	f.Fuzz(func(t *testing.T, list []byte, machine string) {
		if zone, err := zoneIn(list, machine); err != nil {
			require.Empty(t, zone)
		} else {
			require.True(t, json.Valid(list))
		}
	})
}
