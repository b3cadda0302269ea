package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/sheet"
)

func TestASheetReplacesOnlyItsPlace(t *testing.T) {
	dir, pages := t.TempDir(), t.TempDir()
	t.Setenv(sheet.DirVariable, dir)
	page := filepath.Join(pages, "watch.md")
	require.NoError(t, os.WriteFile(page, []byte("before\n<!-- watch: begin -->\nold\n<!-- watch: end -->\nafter\n"), 0o600))
	require.ErrorContains(t, publishSheets(dir, "Today.", pages), "has no sheet")

	sheet.New("watch", "watchers").Row(t, "100")
	require.NoError(t, publishSheets(dir, "Today.", pages))
	text, err := os.ReadFile(page)
	require.NoError(t, err)
	require.Equal(t, "before\n<!-- watch: begin -->\n\nToday.\n\n| watchers |\n|---|\n| 100 |\n\n<!-- watch: end -->\nafter\n", string(text))

	sheet.New("lost", "a").Row(t, "1")
	require.ErrorContains(t, publishSheets(dir, "Today.", pages), "<!-- lost: begin -->")
}

func TestAMissedGoalIsPrinted(t *testing.T) {
	dir, pages := t.TempDir(), t.TempDir()
	t.Setenv(sheet.DirVariable, dir)
	require.NoError(t, os.WriteFile(filepath.Join(pages, "moves.md"), []byte("<!-- join: begin -->\n<!-- join: end -->\n"), 0o600))
	sheet.Goal(t, "join", "p50", "1.1", "≤ 1.5", true)
	sheet.Goal(t, "join", "p99", "1.6", "≤ 1.5", false)
	require.NoError(t, publishSheets(dir, "Today.", pages))
	var out strings.Builder
	require.NoError(t, printMissedGoals(&out, pages))
	require.Equal(t, "Missed goals: 1\n  moves.md: figure: p99; result: 1.6; goal: ≤ 1.5\n", out.String())
}
