package sheet

import (
	"cmp"
	"slices"
	"strings"
)

// A table states a goal in a column whose name ends with "met". So MissedGoals finds every goal, whatever has written
// its table.
const metColumn, missedCell = "met", "no"

var goalHeader = []string{"figure", "result", "goal", metColumn}

// MetCell returns the cell that says whether a median of at least three runs meets a goal.
func MetCell(yes bool) string {
	if yes {
		return "yes"
	}
	return missedCell
}

// SingleRunCell is MetCell for a single run, which can show a miss, but does not prove that the goal is met.
func SingleRunCell(yes bool) string {
	if yes {
		return "once"
	}
	return missedCell
}

// Goal adds a row to the sheet's table of goals.
func Goal(t Test, sheet, figure, result, goal string, met bool) {
	t.Helper()
	New(sheet, goalHeader...).Row(t, figure, result, goal, MetCell(met))
}

// MissedGoals returns the rows of a Markdown page that miss their goals. Each cell follows the name of its column. An empty
// first cell continues the row above.
func MissedGoals(page string) (rows []string) {
	var (
		header []string
		first  string
	)
	for line := range strings.Lines(page) {
		line, isRow := strings.CutPrefix(strings.TrimSuffix(strings.TrimSpace(line), " |"), "| ")
		cells := strings.Split(line, " | ")
		if isRow {
			first = cmp.Or(cells[0], first)
			cells[0] = first
		} else if !strings.HasPrefix(line, "|-") {
			header, first = nil, ""
		}
		met := slices.IndexFunc(header, func(name string) bool { return strings.HasSuffix(name, metColumn) })
		switch {
		case !isRow:
		case header == nil:
			header = cells
		case met >= 0 && len(cells) == len(header) && cells[met] == missedCell:
			for i, name := range header {
				cells[i] = strings.TrimPrefix(name+": "+cells[i], ": ")
			}
			rows = append(rows, strings.Join(slices.Delete(cells, met, met+1), "; "))
		}
	}
	return rows
}
