package main

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/bench/experiment"
	"github.com/kringdb/kring/cmd/internal/exit"
)

// TestBenchCostSaysWhatIsWrong checks that the command reports wrong flags before it starts anything.
func TestBenchCostSaysWhatIsWrong(t *testing.T) {
	for args, want := range map[string]string{
		"--axes height":                   "--axes height: write some of nodes,value-size,keys",
		"--nodes 2":                       "2 nodes cannot hold three copies",
		"--value-sizes 16,8":              "values of 8 bytes: write 16 to 1048576",
		"--key-counts 0":                  "1 key or more",
		"--key-counts many":               "invalid",
		"--rate 0":                        "the rate must be above 0",
		"--html /absent/x.html":           "the file for --html",
		"--markdown /absent/x.md":         "--markdown /absent/x.md: ",
		"--quick --nodes 1":               "1 nodes",
		"--axes keys --key-counts 0,7":    "1 key or more",
		"--axes nodes --duration 0s":      "the duration must be above 0",
		"--axes nodes --dir /absent/here": "no such file",
	} {
		code, _, errs := measure(append([]string{"cost"}, strings.Fields(args)...)...)
		assert.Equal(t, exit.Usage, code, args)
		assert.Contains(t, errs, want, args)
	}
}

// TestWhatIsIncompleteIsKept checks that an incomplete report goes to the files, but not to the tables of the page.
func TestWhatIsIncompleteIsKept(t *testing.T) {
	dir := t.TempDir()
	f := experimentFlags{
		commandLine: reproducibleCommandLine,
		pageSection: experiment.CostPlace, json: filepath.Join(dir, "c.json"), html: filepath.Join(dir, "c.html"), markdown: filepath.Join(dir, "c.md"),
	}
	before := experiment.CostPlace.Begin() + "\nold\n" + experiment.CostPlace.End()
	require.NoError(t, os.WriteFile(f.markdown, []byte(before), 0o600))
	r := &experiment.Cost{Format: experiment.CostFormat, Incomplete: "1 of 2 points", Points: []experiment.CostPoint{{
		Point: experiment.Point{Axis: experiment.ByNodes, Nodes: 3, ValueSize: 16, Keys: 1}, Steps: []experiment.CostStep{{Workload: "put"}},
	}}}
	read := func(path string) string {
		text, err := os.ReadFile(path)
		require.NoError(t, err)
		return string(text)
	}
	cmd := &cobra.Command{}
	cmd.SetOut(io.Discard)
	saveExperiment(t, &f, cmd, r, false)
	assert.Equal(t, before, read(f.markdown))
	assert.Contains(t, read(f.json), `"incomplete": "1 of 2 points"`)
	assert.Contains(t, read(f.html), "1 of 2 points")
	saveExperiment(t, &f, cmd, r, true)
	assert.NotContains(t, read(f.markdown), "old")
}

func saveExperiment(t *testing.T, f *experimentFlags, cmd *cobra.Command, r experimentReport, complete bool) {
	t.Helper()
	out, err := f.openOutputs(cmd)
	require.NoError(t, err)
	require.NoError(t, f.save(out, r, complete))
	require.NoError(t, out.Close())
}
