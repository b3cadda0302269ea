package gossip

import (
	"bytes"
	"log/slog"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestLibraryLines(t *testing.T) {
	for line, want := range map[string]string{
		"2026/01/02 15:04:05 [ERR] memberlist: oh [no]\n": "level=WARN msg=\"gossip: oh [no]\"\n",
		"2026/01/02 15:04:05 [DEBUG] memberlist: x\n":     "level=DEBUG msg=\"gossip: x\"\n",
		"plain\n": "level=DEBUG msg=\"gossip: plain\"\n",
	} {
		var out bytes.Buffer
		l := memberlistLogWriter{slog.New(slog.NewTextHandler(&out, &slog.HandlerOptions{
			Level: slog.LevelDebug,
			ReplaceAttr: func(_ []string, a slog.Attr) slog.Attr {
				if a.Key == slog.TimeKey {
					return slog.Attr{}
				}
				return a
			},
		}))}
		n, err := l.Write([]byte(line))
		require.NoError(t, err)
		require.Equal(t, len(line), n)
		require.Equal(t, want, out.String())
	}
}

// TestRolesHaveNamesInJSON: the JSON handler, unlike the text handler, does not call String.
func TestRolesHaveNamesInJSON(t *testing.T) {
	var out bytes.Buffer
	v := viewWith(boot(1, "a:1", 0), boot(2, "b:1", 100))
	v.logger = slog.New(slog.NewJSONHandler(&out, nil))
	v.applyProbeResults(1, noon, v.duplicateInstances(), map[uint64]liveness{1: processRunning, 2: processRunning})
	v.logForeignMember(&Member{Role: RoleGateway, clusterDigest: 7})
	require.Contains(t, out.String(), `"role":"node"`)
	require.Contains(t, out.String(), `"role":"gateway"`)
}
