package config

import (
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"
	"golang.org/x/text/encoding/unicode"
)

// everywhere sets a flag on the command line, in the environment, and in a file as a block of lines. It expects want
// from each of them.
func everywhere(t *testing.T, name, text string, want settings) {
	t.Helper()
	got, err := run(t, "", nil, "--"+name+"="+text)
	require.NoError(t, err, "flag %q", text)
	require.Equal(t, want, got, "flag %q", text)
	got, err = run(t, "", map[string]string{EnvVarName(name): text})
	require.NoError(t, err, "environment %q", text)
	require.Equal(t, want, got, "environment %q", text)
	got, err = run(t, name+": |\n  "+strings.ReplaceAll(strings.TrimSpace(text), "\n", "\n  ")+"\n", nil)
	require.NoError(t, err, "file %q", text)
	require.Equal(t, want, got, "file %q", text)
}

func TestEverySourceTakesEverySpelling(t *testing.T) {
	want := unset()
	want.join = []string{"a:1", "b:2"}
	for _, text := range []string{"a:1,b:2", "a:1, b:2", "a:1 b:2", "a:1;b:2", "a:1,b:2,", "a:1\nb:2", "a:1\nb:2\n", "- a:1\n- b:2", "[a:1, b:2]", `["a:1","b:2"]`} {
		everywhere(t, "join", text, want)
	}
	want = unset()
	want.insecure = true
	for _, text := range []string{"true", "True", "yes", "on", "1", "Y"} {
		everywhere(t, "insecure", text, want)
	}
	for _, text := range []string{"false", "no", "OFF", "0"} {
		everywhere(t, "insecure", text, unset())
	}
	want = unset()
	want.partitions = 100
	for _, text := range []string{"100", "0100", "1_00", `"100"`, "'0100'", "+100", "1e2", "0x64"} {
		everywhere(t, "partitions", text, want)
	}
	want = unset()
	want.every = 5 * time.Minute
	for _, text := range []string{"300", "5m", "5 min", "5 minutes", "300s", "5m0s"} {
		everywhere(t, "every", text, want)
	}
	want = unset()
	want.bytes = 2 << 20
	for _, text := range []string{"2M", "2MiB", "2 MB", "2097152", "2048K"} {
		everywhere(t, "bytes", text, want)
	}
	want = unset()
	want.rate = 1500
	for _, text := range []string{"1500", "1_500", "1.5e3", "01500.0"} {
		everywhere(t, "rate", text, want)
	}
}

func TestFilesAsPeopleWriteThem(t *testing.T) {
	want := unset()
	want.id, want.join, want.partitions = "n1", []string{"a:1", "b:2"}, 100
	const file = "partitions: 0100\nnode:\n  id: n1\n  join:\n    - a:1\n    - b:2\n"
	for name, text := range map[string]string{
		"as it should be":         file,
		"byte-order mark":         "\ufeff" + file,
		"Windows line ends":       strings.ReplaceAll(file, "\n", "\r\n"),
		"tabs":                    strings.ReplaceAll(file, "  ", "\t"),
		"a list in a line":        "partitions: 100\nnode: {id: n1, join: [a:1, b:2]}\n",
		"a list with commas":      "partitions: 100\nid: n1\njoin: a:1, b:2,\n",
		"a list with quotes":      "partitions: '100'\nid: \"n1\"\njoin: [\"a:1\", 'b:2']\n",
		"items with commas":       "partitions: 100\nid: n1\njoin:\n- a:1,\n- b:2,\n",
		"an empty item":           "partitions: 100\nid: n1\njoin:\n- a:1\n-\n- b:2\n",
		"a block of lines":        "partitions: 100\nid: |\n  n1\njoin: |\n  a:1\n  b:2 # the second\n",
		"underscores":             "PARTITIONS: 1_00\nId: n1\njoin: [a:1, b:2]\nlog_level: info\n",
		"an anchor":               "partitions: 100\ngateway:\n  http: &x n1\nid: *x\njoin: &all [a:1, b:2]\nnode:\n  join: *all\n",
		"sections with no values": "gateway:\n#  http: x\nnode:\n  # id: n2\nid: n1\npartitions: 100\njoin: [a:1, b:2]\n",
		"a marked document":       "---\n" + file + "...\n",
		"null":                    "partitions: 100\nid: n1\njoin: [a:1, b:2]\nlog-level: null\nevery: ~\ninsecure:\nrate: NULL\nbytes: Null\n",
	} {
		t.Run(name, func(t *testing.T) {
			got, err := run(t, text, nil)
			require.NoError(t, err)
			require.Equal(t, want, got)
		})
	}
	for _, endian := range []unicode.Endianness{unicode.LittleEndian, unicode.BigEndian} {
		wide, err := unicode.UTF16(endian, unicode.UseBOM).NewEncoder().String(file)
		require.NoError(t, err)
		got, err := run(t, wide, nil)
		require.NoError(t, err)
		require.Equal(t, want, got)
	}
	for _, text := range []string{"", "\n", "# id: n1\n", "---\n", "node:\n", "node: ~\n", "node: {}\n"} {
		got, err := run(t, text, nil)
		require.NoError(t, err, "%q", text)
		require.Equal(t, unset(), got)
	}
}

func TestNullSetsWhatMayBeEmptyToThat(t *testing.T) {
	want := unset()
	want.metrics, want.join = "", []string{}
	for _, text := range []string{"metrics:\njoin:\n", "metrics: null\njoin: ~\n", "metrics: ''\njoin: []\n"} {
		got, err := run(t, text, nil)
		require.NoError(t, err)
		require.Equal(t, want, got, "%q", text)
	}
	got, err := run(t, "id: \"null\"\n", nil)
	require.NoError(t, err)
	require.Equal(t, "null", got.id, "in quotes it is a name")
	got, err = run(t, "", map[string]string{"KRING_ID": "null", "KRING_METRICS": "~", "KRING_PARTITIONS": " "})
	require.NoError(t, err)
	require.Equal(t, unset(), got)
}

func TestUnknownVariables(t *testing.T) {
	root := &cobra.Command{Use: "kring"}
	root.PersistentFlags().String(FileFlag, "", "")
	node := &cobra.Command{Use: "node", Run: func(*cobra.Command, []string) {}}
	node.Flags().Uint32("min-insync", 0, "")
	node.Flags().Uint32("replicas", 0, "")
	node.Flags().String("zone", "", "")
	root.AddCommand(node)
	const mean, end = ", did you mean ", "?"
	require.Equal(t, []Variable{
		{"KRING_GATEWAY_SERVICE_PORT", "", true},
		{"KRING_MIN_IN_SYNC", mean + "KRING_MIN_INSYNC" + end, false},
		{"KRING_NODE_ZONE", mean + "KRING_ZONE" + end, false},
		{"KRING_PORT", "", true},
		{"KRING_PORT_8080_TCP_ADDR", "", true},
		{"KRING_REPLICA", mean + "KRING_REPLICAS" + end, false},
		{"KRING_SERVICE_HOST", "", true},
		{"KRING_WHATEVER", "", false},
		{"KRING_Zone", mean + "KRING_ZONE" + end, false},
	}, UnknownVariables(root, []string{
		"PATH=/bin", "KRING_ZONE=a", "KRING_CONFIG=x", "KRING_VERSION=1", "KRING_E2E_KEYS=5", "KRING_MIN_IN_SYNC=1", "KRING_REPLICA=5", "KRING_WHATEVER=1",
		"KRING_SERVICE_HOST=10.0.0.1", "KRING_PORT=tcp://10.0.0.1:8080", "KRING_PORT_8080_TCP_ADDR=10.0.0.1", "KRING_GATEWAY_SERVICE_PORT=1",
		"KRING_NODE_ZONE=a", "KRING_Zone=b",
	}))
	require.Equal(t, []Variable{{"KRING_PORT", "", false}}, UnknownVariables(root, []string{"KRING_PORT=8080"}), "somebody set this one")
}

func FuzzFile(f *testing.F) {
	for _, s := range []string{
		"id: n1\n", "node:\n\tid: x", "join: [a, b]\n", "join: |\n  a\n  b\n", "a: &x 1\nb: *x\n", "\xff\xfei\x00:\x00", "id: !!str null", "<<: {id: x}", "? [a]\n: b",
		"id: &a [*a]", "node: &n {join: *n}",
	} {
		f.Add([]byte(s))
	}
	root := &cobra.Command{Use: "kring"}
	node := &cobra.Command{Use: "node", Run: func(*cobra.Command, []string) {}}
	node.Flags().String("id", "", "")
	node.Flags().StringSlice("join", nil, "")
	root.AddCommand(node)
	f.Fuzz(func(t *testing.T, file []byte) {
		values, err := parseFile(file, node)
		if err != nil {
			return
		}
		for _, v := range values {
			require.Contains(t, []string{"id", "join"}, v.name)
		}
	})
}
