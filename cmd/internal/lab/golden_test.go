package lab

import (
	"bytes"
	"encoding/json"
	"flag"
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/bench/scenarios"
	"github.com/kringdb/kring/cmd/internal/exit"
)

// The JSON files in testdata/results are from short runs of an earlier build. Their figures mean nothing. Do not
// replace them: users keep such files, and their scripts read these fields and columns.
var updateGolden = flag.Bool("update", false, "write the expected tables and pages in testdata/results")

func saved(name string) string { return filepath.Join("testdata", "results", name) }

func requireGolden(t *testing.T, name, got string) {
	t.Helper()
	if *updateGolden {
		require.NoError(t, os.WriteFile(saved(name), []byte(got), 0o600))
	}
	want, err := os.ReadFile(saved(name))
	require.NoError(t, err)
	require.Equal(t, string(want), got, name)
}

func TestReleasedScenarioTables(t *testing.T) {
	var r scenarios.Report
	var text bytes.Buffer
	scenario, err := os.ReadFile(saved("scenario.json"))
	require.NoError(t, err)
	require.NoError(t, json.Unmarshal(scenario, &r))
	require.NoError(t, r.Text(&text))
	requireGolden(t, "scenario-tables.txt", text.String())
}

// TestReleasedResultsAreDrawn compares the words and numbers of each page.
func TestReleasedResultsAreDrawn(t *testing.T) {
	markup := regexp.MustCompile(`(?s)(<style.*?</style>|<[^>]*>| )+`)
	for _, name := range []string{"run", "sweep", "scenario"} {
		code, page, errs := kring("bench", "report", saved(name+".json"))
		require.Equal(t, exit.OK, code, errs)
		requireGolden(t, name+"-page.txt", regexp.MustCompile(`\s*\n\s*`).ReplaceAllString(markup.ReplaceAllString(page, " "), "\n"))
	}
}
