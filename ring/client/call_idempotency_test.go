package client

import (
	"encoding/hex"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/proto/kverr"
)

// TestOnceHashesTheCall checks that the hashes never change, because a program may be upgraded between a call and its
// repetition.
func TestOnceHashesTheCall(t *testing.T) {
	h, seen := recorded(echo)
	c, _, _ := cluster(t, Config{}, h)
	put := func(value string, opts ...Option) string {
		t.Helper()
		_, err := c.Put(t.Context(), []byte("k"), []byte(value), append(opts, Once("order-7"))...)
		require.NoError(t, err)
		return hex.EncodeToString((<-seen).GetIdempotencyHash())
	}
	attributes := Attributes{ContentType: "text/plain", Metadata: map[string]string{"a": "1", "b": "2"}}
	hashes := map[string]string{
		"value":      put("v"),
		"ttl":        put("v", TTL(time.Minute)),
		"attributes": put("v", WithAttributes(attributes)),
		"version":    put("v", IfVersion(3)),
		"absent":     put("v", IfVersion(0)),
		"another":    put("w"),
	}
	require.Equal(t, map[string]string{
		"value":      "49979cd39afe5767a18c166fdcf42353038cda266fd19d21c7a17dbbb1e1b612",
		"ttl":        "94e7909dd33884de46a9f7c85d47f70f954406ab4fadf35b8ef3e20981c2edd7",
		"attributes": "b8c56067dbb91c3fb0e48280b18af5d4943d047431cf5c3cd0c8501ae73b185b",
		"version":    "22e65339b446c72b1e7d7fd6613979664de03c50a3aa8c1cda05fbded3691232",
		"absent":     "86cf96643fdfa432cb1d42df39b7c9226f98211dfde91dbd7c4b0aaab7318bbb",
		"another":    "e3e5497441019fe7ef6d7b253df65eb6ca5bb7a7b60fff0ba89617e6229bc913",
	}, hashes)
	require.Equal(t, hashes["attributes"], put("v", WithAttributes(attributes)))

	_, err := c.Put(t.Context(), []byte("k"), nil, Once(""))
	requireCode(t, kverr.BadRequest, err)
}
