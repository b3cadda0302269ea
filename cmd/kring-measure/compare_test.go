package main

import (
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/bench/experiment"
	"github.com/kringdb/kring/cmd/internal/exit"
)

// TestBenchCompareSaysWhatIsMissing checks that the command reports what is missing before it starts anything.
func TestBenchCompareSaysWhatIsMissing(t *testing.T) {
	empty := t.TempDir()
	binaries := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(binaries, peerBinary), []byte("#!/bin/sh\necho \"nothing of $4 in $3\"; exit 1\n"), 0o700))
	page := filepath.Join(empty, "page.md")
	require.NoError(t, os.WriteFile(page, []byte("no markers\n"), 0o600))
	for name, test := range map[string]struct {
		args []string
		want string
	}{
		"no binary":   {[]string{"--peers", "etcd", "--binaries", empty}, "run `make bench-peers`"},
		"no server":   {[]string{"--peers", "nats", "--binaries", binaries}, "nothing of nats in " + binaries},
		"no such one": {[]string{"--peers", "oracle"}, `unknown peer "oracle"`},
		"no rounds":   {[]string{"--peers", "", "--rounds", "0"}, "1 round or more"},
		"no markers":  {[]string{"--peers", "", "--markdown", page}, "--markdown " + page + ": the page must have each of the lines once: " + experiment.ComparePlace.Begin()},
		"no summary":  {[]string{"--peers", "", "--summary", page}, "--summary " + page + ": the page must have each of the lines once: " + experiment.SummaryPlace.Begin()},
		"no disk":     {[]string{"--peers", "", "--dir", filepath.Join(empty, "absent")}, "no such file"},
	} {
		t.Run(name, func(t *testing.T) {
			code, _, errs := measure(append([]string{"compare"}, test.args...)...)
			assert.Equal(t, exit.Usage, code)
			assert.Contains(t, errs, test.want)
		})
	}
}

func TestUpdatePageKeepsTheRest(t *testing.T) {
	page := filepath.Join(t.TempDir(), "page.md")
	require.NoError(t, os.WriteFile(page, []byte("before\n"+experiment.ComparePlace.Begin()+"\n"+experiment.ComparePlace.End()+"\nafter\n"), 0o640))
	require.NoError(t, markdownPage{path: page, section: experiment.ComparePlace}.update("tables"))
	text, err := os.ReadFile(page)
	require.NoError(t, err)
	assert.Equal(t, "before\n"+experiment.ComparePlace.Begin()+"\n\ntables\n\n"+experiment.ComparePlace.End()+"\nafter\n", string(text))
	info, err := os.Stat(page)
	require.NoError(t, err)
	assert.Equal(t, os.FileMode(0o640), info.Mode().Perm())
}

// TestBenchCompareWritesBetweenItsLines checks that repeated runs change only the text between the command's own lines.
func TestBenchCompareWritesBetweenItsLines(t *testing.T) {
	dir := t.TempDir()
	cmd := newCompare()
	cmd.SetOut(io.Discard)
	require.NoError(t, cmd.ParseFlags([]string{"--rounds", "7", "--peers", ""}))
	f := experimentFlags{
		pageSection: experiment.ComparePlace, commandLine: compareCommandLine, markdown: filepath.Join(dir, "page.md"), json: filepath.Join(dir, "c.json"),
	}
	require.NoError(t, os.WriteFile(f.markdown, []byte("before\n"+experiment.ComparePlace.Begin()+"\nold\n"+experiment.ComparePlace.End()+"\nafter\n"), 0o600))
	for range 2 {
		saveExperiment(t, &f, cmd, &experiment.Compare{Rounds: 7}, true)
		text, err := os.ReadFile(f.markdown)
		require.NoError(t, err)
		assert.Regexp(t, "(?s)^before\n"+experiment.ComparePlace.Begin()+"\n\nTaken on .*\n\n"+experiment.ComparePlace.End()+"\nafter\n$", string(text))
		assert.Contains(t, string(text), "\ncompare --peers '' --rounds 7\n")
		assert.NotContains(t, string(text), "old")
	}
	figures, err := os.ReadFile(f.json)
	require.NoError(t, err)
	assert.Contains(t, string(figures), `"rounds": 7`)
}

// TestResultsHaveTheMarkers checks that the pages with figures have the lines between which the tables go.
func TestResultsHaveTheMarkers(t *testing.T) {
	for name, place := range map[string]experiment.Place{
		"bench/results/compare.md": experiment.ComparePlace, "bench/results/cost.md": experiment.CostPlace,
		"bench/results/values.md": experiment.VolumePlace, "README.md": experiment.SummaryPlace,
	} {
		require.NoError(t, markdownPage{path: filepath.Join("..", "..", name), section: place}.check("markdown"))
	}
}
