package keys

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/cli/clitest"
	"github.com/kringdb/kring/cmd/internal/exit"
)

func TestIncr(t *testing.T) {
	address, last := clitest.Gateway(t, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("ETag", `"8"`)
		_, err := io.WriteString(w, r.URL.Query().Get("incr"))
		require.NoError(t, err)
	})
	for args, want := range map[string]string{
		"incr k": "1", "incr k 7": "7", "incr k -3": "-3", "incr k -3 -o table": "-3", "incr k -9223372036854775808": "-9223372036854775808",
		"incr a2V5 --key-base64 -3": "-3", "incr k --idempotency-key u1 -5": "-5",
	} {
		code, out, errs := kring(append(strings.Fields(args), "--addr="+address)...)
		require.Equal(t, exit.OK, code, "%s: %s", args, errs)
		require.Equal(t, want+"\n", out, args)
	}
	_, out, _ := kring("incr", "--addr", address, "--", "k", "-3")
	require.Equal(t, "-3\n", out)
	_, out, _ = kring("incr", "k", "5", "-o", "json", "--idempotency-key", "u1", "--if-version", "3", "--addr", address)
	var object map[string]any
	require.NoError(t, json.Unmarshal([]byte(out), &object))
	require.EqualValues(t, 5, object["number"])
	require.Equal(t, "8", object["version"])
	require.Equal(t, "u1", last.Header.Get("Idempotency-Key"))
	require.Equal(t, `"3"`, last.Header.Get("If-Match"))
	require.Equal(t, http.MethodPost, last.Method)

	address, _ = clitest.Gateway(t, func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusConflict)
		_, err := io.WriteString(w, `{"code":"not_a_number","detail":"the value is not a number","outcome":"none"}`)
		require.NoError(t, err)
	})
	code, _, errs := kring("incr", "k", "--addr", address)
	require.Equal(t, exit.Failed, code)
	require.Contains(t, errs, "not a number")
}

func TestTTLAndIdempotencyKeyFlags(t *testing.T) {
	address, last := clitest.Gateway(t, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Idempotency-Replayed", "true")
		w.Header().Set("Kring-TTL", "90")
		w.Header().Set("ETag", `"8"`)
	})
	code, out, errs := kring("put", "k", "v", "--ttl", "1h30m", "--idempotency-key", "u1", "--addr", address)
	require.Equal(t, exit.OK, code, errs)
	require.Equal(t, "1h30m0s", last.URL.Query().Get("ttl"))
	require.Equal(t, "u1", last.Header.Get("Idempotency-Key"))
	require.Contains(t, out, "earlier run")
	code, out, _ = kring("del", "k", "--idempotency-key", "u1", "-o", "json", "--addr", address)
	require.Equal(t, exit.OK, code)
	require.Contains(t, out, `"replayed": true`)

	_, out, errs = kring("get", "k", "-v", "--addr", address)
	require.Empty(t, out)
	require.Contains(t, errs, "version 8, 0 bytes, expires in 1m30s")
	_, out, _ = kring("get", "k", "-o", "json", "--addr", address)
	require.Contains(t, out, `"ttl_seconds": 90`)
	_, _, errs = kring("get", "k", "--addr", address)
	require.Empty(t, errs)
}

func TestDelPrefixWithoutLastLine(t *testing.T) {
	address, _ := clitest.Gateway(t, func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, `{"deleted":256}`) })
	code, _, errs := kring("del", "--prefix", "a/", "--addr", address)
	require.Equal(t, exit.OutcomeUnknown, code)
	require.Contains(t, errs, "after 256 keys")
}

func TestFlagsThatCouldLoseAValueOrAnExpiry(t *testing.T) {
	address, _ := clitest.Gateway(t, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Length", "10") // the value breaks off
		_, err := io.WriteString(w, "half")
		require.NoError(t, err)
	})
	const expires = " --expires=2030-01-31T18:00:00Z"
	for args, want := range map[string]int{
		"del k --return-value": exit.OutcomeUnknown, "del --prefix k --return-value": exit.Usage,
		"put k v --expires=": exit.Usage, "incr k --expires=0001-01-01T00:00:00Z": exit.Usage,
		"put k v --ttl=1h" + expires: exit.Usage, "touch k none" + expires: exit.Usage,
	} {
		code, out, errs := kring(append(strings.Fields(args), "--addr="+address)...)
		require.Equal(t, want, code, "%s: %s", args, errs)
		require.Empty(t, out, args)
	}
}
