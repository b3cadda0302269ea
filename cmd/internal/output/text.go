package output

import (
	"strconv"
	"strings"
	"time"
	"unicode/utf8"
)

// Width is the width of the help and of folded rows in columns: that of the narrowest terminals in use.
const Width = 80

// Wrap breaks paragraphs into lines of at most width characters. Lines that begin with a space stay as they are.
func Wrap(text string, width int) string {
	var out, words []string
	flush := func() {
		line := ""
		for _, w := range words {
			switch {
			case line == "":
				line = w
			case utf8.RuneCountInString(line)+1+utf8.RuneCountInString(w) > width:
				out, line = append(out, line), w
			default:
				line += " " + w
			}
		}
		if line != "" {
			out = append(out, line)
		}
		words = nil
	}
	for line := range strings.SplitSeq(text, "\n") {
		if line == "" || line[0] == ' ' {
			flush()
			out = append(out, line)
			continue
		}
		words = append(words, strings.Fields(line)...)
	}
	flush()
	return strings.Join(out, "\n")
}

// summaryWidth is the width of the health summary in a line of 80 columns, beside the longest name.
const summaryWidth = Width - len("under-replicated") - 2

// WrappedRows returns a text in rows that fit the screen. The first one has the name.
func WrappedRows(name, text string) (rows [][]string) {
	for line := range strings.SplitSeq(Wrap(text, summaryWidth), "\n") {
		rows = append(rows, []string{name, line})
		name = ""
	}
	return rows
}

// Since returns the time from t to now as a short text.
func Since(t, now time.Time) string {
	d := max(now.Sub(t), 0)
	if d < 10*time.Second {
		return d.Round(100 * time.Millisecond).String()
	}
	return d.Round(time.Second).String()
}

// LocalTime returns a time for tables. Unless the local zone is UTC, it has the offset, so that --at reads it correctly.
func LocalTime(t time.Time) string {
	return strings.TrimSuffix(t.Local().Format("2006-01-02 15:04:05Z07:00"), "Z")
}

// Group returns the number of a group of nodes; empty for 0, which is none.
func Group(group uint32) string {
	if group == 0 {
		return ""
	}
	return strconv.FormatUint(uint64(group), 10)
}
