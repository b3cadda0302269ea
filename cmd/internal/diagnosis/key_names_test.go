package diagnosis

import (
	"bytes"
	"encoding/json"
	"fmt"
	"log/slog"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestArchivesNameNoKeys(t *testing.T) {
	for _, key := range []string{"secret", `a "secret" key=secret \`, "\xffsecret\n"} {
		var log bytes.Buffer
		for _, h := range []slog.Handler{slog.NewTextHandler(&log, nil), slog.NewJSONHandler(&log, nil)} {
			slog.New(h).Warn("a key= is lost", "key", key, "prefix", key, "node", "n1",
				"error", fmt.Errorf("the value of key %q is damaged", key))
		}
		cleaned := string(logWithoutKeyNames(log.Bytes()))
		require.NotContains(t, cleaned, "secret")
		require.Contains(t, cleaned, `msg="a key= is lost" key="[hidden]" prefix="[hidden]" node=n1 error="the`)
		require.Contains(t, cleaned, `"node":"n1","error":"the value of key [hidden] is damaged"}`)

		status, err := json.Marshal(map[string]string{"reason": fmt.Sprintf("its busiest key is %q", key)})
		require.NoError(t, err)
		require.JSONEq(t, `{"reason":"its busiest key is [hidden]"}`, string(withoutKeyNames(status)))
	}
}
