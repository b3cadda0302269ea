package table

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestBothForms(t *testing.T) {
	table := Table{Title: "Figures:", Header: []string{"step", "a|b"}, Rows: [][]string{{"put"}, {"a long step", "2|3"}}}
	assert.Equal(t, "Figures:\n\n| step | a\\|b |\n|---|---|\n| put |\n| a long step | 2\\|3 |\n", table.Markdown())
	assert.Equal(t, "Figures:\nstep         a|b\nput\na long step  2|3\n", table.Text())
}
