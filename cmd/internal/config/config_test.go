package config

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"
)

type settings struct {
	id, level, metrics string
	join               []string
	every              time.Duration
	insecure           bool
	partitions         uint32
	bytes              int64
	rate               float64
}

// unset returns the settings of the command node if no source sets a flag.
func unset() settings {
	return settings{id: "default", level: "info", metrics: "on", join: []string{"here:1"}, every: time.Second, partitions: 1, bytes: 1, rate: 1}
}

// run executes "kring node args…" with a configuration file and an environment, and returns the settings that node got.
func run(t *testing.T, file string, environment map[string]string, args ...string) (settings, error) {
	t.Helper()
	lookup := func(name string) (string, bool) { v, ok := environment[name]; return v, ok }
	if file != "" {
		path := filepath.Join(t.TempDir(), "kring.yaml")
		require.NoError(t, os.WriteFile(path, []byte(file), 0o600))
		args = append(args, "--config", path)
	}
	var s settings
	root := &cobra.Command{Use: "kring", SilenceErrors: true, SilenceUsage: true}
	root.PersistentFlags().String(FileFlag, "", "")
	root.PersistentPreRunE = func(cmd *cobra.Command, _ []string) error { return Apply(cmd, lookup) }
	node := &cobra.Command{Use: "node", RunE: func(*cobra.Command, []string) error { return nil }}
	node.Flags().StringVar(&s.id, "id", "default", "")
	node.Flags().StringVar(&s.level, "log-level", "info", "")
	node.Flags().StringVar(&s.metrics, "metrics", "on", "")
	node.Flags().StringSliceVar(&s.join, "join", []string{"here:1"}, "")
	node.Flags().DurationVar(&s.every, "every", time.Second, "")
	node.Flags().BoolVar(&s.insecure, "insecure", false, "")
	node.Flags().Uint32Var(&s.partitions, "partitions", 1, "")
	node.Flags().Int64Var(&s.bytes, "bytes", 1, "")
	node.Flags().Float64Var(&s.rate, "rate", 1, "")
	MarkSizeFlags(node.Flags(), "bytes")
	MayBeEmpty(node.Flags(), "metrics", "join")
	gateway := &cobra.Command{Use: "gateway", RunE: func(*cobra.Command, []string) error { return nil }}
	gateway.Flags().String("http", "", "")
	root.AddCommand(node, gateway)
	AcceptNotations(root)
	root.SetArgs(append([]string{"node"}, args...))
	err := root.Execute()
	return s, err
}

func TestPrecedence(t *testing.T) {
	file := "id: file\nlog-level: warn\njoin: [a:1, b:2]\nevery: 3s\ninsecure: true\n"
	environment := map[string]string{"KRING_ID": "environment", "KRING_LOG_LEVEL": "error"}
	s, err := run(t, file, environment, "--id", "flag")
	require.NoError(t, err)
	want := unset()
	want.id, want.level, want.join, want.every, want.insecure = "flag", "error", []string{"a:1", "b:2"}, 3*time.Second, true
	require.Equal(t, want, s)
}

func TestSectionOfACommandWins(t *testing.T) {
	s, err := run(t, "id: all\nevery: 2s\nnode:\n  id: mine\ngateway:\n  http: 127.0.0.1:1\nhttp: x\n", nil)
	require.NoError(t, err)
	require.Equal(t, "mine", s.id)
	require.Equal(t, 2*time.Second, s.every)
}

func TestDefaultsStay(t *testing.T) {
	s, err := run(t, "", map[string]string{"KRING_ID": "", "KRING_HELP": "true"})
	require.NoError(t, err)
	require.Equal(t, unset(), s)
}

// TestMergedSettings: << takes settings from elsewhere in the file, and those beside it win.
func TestMergedSettings(t *testing.T) {
	for _, file := range []string{
		"node: &a\n  id: n1\n  log-level: warn\n<<: *a\nlog_level: error\n",
		"node:\n  <<: [{id: n1}, {id: n2, log_level: error}]\n",
		"node: &a\n  <<: *a\n  id: n1\n  log-level: error\n", // contains itself
	} {
		s, err := run(t, file, nil)
		require.NoError(t, err, file)
		require.Equal(t, "n1", s.id, file)
	}
	_, err := run(t, "<<: x\n", nil)
	require.ErrorContains(t, err, "line 1: <<")
}

// TestLargeFileOfAnotherKind: its first key is refused at once. yaml.v3 would compare each of the keys with all others,
// which takes a minute.
func TestLargeFileOfAnotherKind(t *testing.T) {
	var file strings.Builder
	for i := range 100_000 {
		fmt.Fprintf(&file, "k%d: 1\n", i)
	}
	_, err := run(t, file.String(), nil)
	require.ErrorContains(t, err, `"k0" is neither`)
}

func TestRefusals(t *testing.T) {
	for name, test := range map[string]struct{ file, message string }{
		"unknown key":             {"idd: x\n", `"idd" is neither a flag nor a command`},
		"unknown in a section":    {"node:\n  http: x\n", "line 2: node has no flag --http"},
		"wrong type":              {"every: soon\n", "every"},
		"a map for a value":       {"id: {a: b}\n", "write a plain value"},
		"a list of lists":         {"join: [[a]]\n", "a list may hold plain values only"},
		"no YAML":                 {"id: [\n", "kring.yaml"},
		"misspelt":                {"jion: x\n", "did you mean join?"},
		"misspelt in a section":   {"node:\n  idd: x\n", "did you mean id?"},
		"twice in two spellings":  {"log_level: info\nlog-level: warn\n", "log-level is given twice"},
		"an address with a blank": {"join:\n  - 10.0.0.1: 7102\n", "no blank behind its colon"},
		"another code page":       {"id: n1\nzone: K\xf6ln\n", "line 2 is not UTF-8"},
		"a number with a comma":   {"partitions: 1,000\n", "separators for thousands"},
		"a negative number":       {"partitions: -1\n", `line 1: invalid argument "-1" for "--partitions"`},
		"the file names a file":   {"config: other.yaml\n", `"config" is neither`},
		"not a map at the top":    {"- id\n", "kring.yaml"},
		"a section with no keys":  {"nodes:\n  id: x\n", `"nodes" is neither`},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := run(t, test.file, nil)
			require.ErrorContains(t, err, test.message)
		})
	}
	_, err := run(t, "", map[string]string{"KRING_EVERY": "soon"})
	require.ErrorContains(t, err, "KRING_EVERY")
	_, err = run(t, "", nil, "--config", filepath.Join(t.TempDir(), "absent.yaml"))
	require.ErrorIs(t, err, os.ErrNotExist)
}
