package rest

import (
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/role/restoring"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

func TestExportDoesNotWaitForAClosedRange(t *testing.T) {
	const problem = `{"code":"unavailable","retryable":true,"%s":%q}`
	closed := restoring.ErrClosed.Message
	for name, c := range map[string]struct {
		gateway http.HandlerFunc
		waits   bool
	}{
		"closed at its start": {answering(503, fmt.Sprintf(problem, "detail", closed)), false},
		"closed in its body":  {answering(200, fmt.Sprintf(problem, "error", closed)), false},
		"a node is down":      {answering(503, fmt.Sprintf(problem, "detail", "no primary")), true},
	} {
		waits := false
		gateway := clientOf(t, serve(t, c.gateway))
		err := gateway.Export(t.Context(), nil, func([]byte) error { return nil }, func() bool {
			waits = true
			return false
		})
		require.ErrorContains(t, err, "503 unavailable", name)
		require.Equal(t, c.waits, waits, name)
	}
}

func TestExportRefusesAMomentWithAPartOfARestore(t *testing.T) {
	closed := restoring.Set("", restoring.Range{Prefix: "old/users/"})
	cut, err := (&kringv1.BackupPositions{Restoring: []byte(closed)}).MarshalVT()
	require.NoError(t, err)
	gateway := serve(t, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", api.ProtobufType)
		fmt.Fprintf(w, "%s", cut)
	})
	for prefix, overlaps := range map[string]bool{
		"": true, "old/": true, "old/users/": true, "old/users/7": true, "old/orders/": false, "users/": false,
	} {
		_, err := clientOf(t, gateway).ExportClient(time.Minute, []byte(prefix)).Positions(t.Context(), true)
		if overlaps {
			require.ErrorContains(t, err, "closed until their restore is complete", prefix)
		} else {
			require.NoError(t, err, prefix)
		}
	}
}

func TestExportOfAPrefixNeverAdvisesATokenForAllKeys(t *testing.T) {
	const refusal = `{"code":"forbidden","detail":"the token shop may not read all keys: create one with --read ''"}`
	gateway := clientOf(t, serve(t, answering(403, refusal)))
	for prefix, advice := range map[string]string{"shop/": "upgrade the gateways", "": "--read ''"} {
		_, err := gateway.ExportClient(time.Minute, []byte(prefix)).Positions(t.Context(), false)
		require.ErrorContains(t, err, advice)
	}
}
