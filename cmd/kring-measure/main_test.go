package main

import (
	"bytes"
	"encoding/json"
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/bench/experiment"
	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/exit"
)

func measure(args ...string) (code int, stdout, stderr string) {
	var out, errs strings.Builder
	code = cli.Execute(newRoot(), args, strings.NewReader(""), &out, &errs)
	return code, out.String(), errs.String()
}

func TestTheShippedBinaryHasNoExperiments(t *testing.T) {
	out, err := exec.CommandContext(t.Context(), "go", "list", "-deps", "../kring").Output()
	require.NoError(t, err)
	packages := strings.Fields(string(out))
	require.Contains(t, packages, "github.com/kringdb/kring/bench")
	require.NotContains(t, packages, "github.com/kringdb/kring/bench/experiment")
}

func TestStandardSaysWhatIsWrong(t *testing.T) {
	for args, want := range map[string]string{
		"standard --rounds 0":              "1 round or more",
		"standard --value-size 3":          "values of 16 bytes or more",
		"standard --duration 0s":           "duration must be above 0",
		"standard --markdown main_test.go": "each of the lines once",
		"standard --json /nowhere/x":       "the file for --json",
		"standard --dir /nowhere":          "no such file",
	} {
		code, _, errs := measure(strings.Fields(args)...)
		assert.Equal(t, exit.Usage, code, args)
		assert.Contains(t, errs, want, args)
	}
}

var updateGolden = flag.Bool("update", false, "write the expected tables and pages in testdata")

func requireGolden(t *testing.T, name, got string) {
	t.Helper()
	path := filepath.Join("testdata", name)
	if *updateGolden {
		require.NoError(t, os.WriteFile(path, []byte(got), 0o600))
	}
	want, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Equal(t, string(want), got, name)
}

// TestSavedResults reads the results of short runs of an earlier build. Their figures mean nothing.
func TestSavedResults(t *testing.T) {
	cost := new(experiment.Cost)
	for name, r := range map[string]experimentReport{
		"standard": new(experiment.Standard), "cost": cost, "compare": new(experiment.Compare),
	} {
		want, err := os.ReadFile(filepath.Join("testdata", name+".json"))
		require.NoError(t, err)
		require.NoError(t, json.Unmarshal(want, r))
		var fields, text bytes.Buffer
		require.NoError(t, r.WriteJSON(&fields))
		require.JSONEq(t, string(want), fields.String(), name)
		require.NoError(t, r.WriteMarkdown(&text, "kring-measure "+name))
		require.NoError(t, r.WriteText(&text))
		requireGolden(t, name+"-tables.txt", text.String())
	}
	var page strings.Builder
	require.NoError(t, cost.Page().Write(&page))
	words := regexp.MustCompile(`(?s)(<style.*?</style>|<[^>]*>| )+`).ReplaceAllString(page.String(), " ")
	requireGolden(t, "cost-page.txt", regexp.MustCompile(`\s*\n\s*`).ReplaceAllString(words, "\n"))
}
