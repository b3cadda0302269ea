package sheet

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/table"
)

func pageWithGoals() string {
	return strings.Join([]string{
		table.Table{Header: []string{"", "ratio", "met"}, Rows: [][]string{{"PUT", "2", MetCell(true)}, {"GET", "1", MetCell(false)}, {"list", "no", "-"}}}.Markdown(),
		table.Table{Header: []string{"node", "zone", "sidelined"}, Rows: [][]string{{"n1", "a", "no"}}}.Markdown(),
		table.Table{Header: []string{"illness", "goal met", "after a kill"}, Rows: [][]string{{"slow disk", MetCell(false), ""}}}.Markdown(),
	}, "\n")
}

func TestMissedFindsOnlyGoals(t *testing.T) {
	require.Equal(t, []string{"GET; ratio: 1", "illness: slow disk; after a kill: "}, MissedGoals(pageWithGoals()))
}

func TestAMissedRowNamesTheRowThatItContinues(t *testing.T) {
	page := "| system | load | met |\n|---|---|---|\n| a | 1 | yes |\n| b | 1 | yes |\n|  | 3 | no |\n"
	require.Equal(t, []string{"system: b; load: 3"}, MissedGoals(page))
}

func FuzzMissed(f *testing.F) {
	f.Add(pageWithGoals())
	f.Fuzz(func(t *testing.T, page string) {
		require.LessOrEqual(t, len(MissedGoals(page)), strings.Count(page, missedCell))
	})
}
