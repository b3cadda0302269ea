package top

import (
	"strings"
	"unicode"

	"charm.land/lipgloss/v2"
	"github.com/charmbracelet/x/ansi"
)

// style is how a piece of text looks. Colour is never the only sign of a state.
type style int

const (
	normal style = iota
	strong
	faint
	good
	warn
	bad
	accent
)

// terminalStyles uses the colours of the terminal's own palette, which suit its background.
var terminalStyles = map[style]lipgloss.Style{
	strong: lipgloss.NewStyle().Bold(true),
	faint:  lipgloss.NewStyle().Faint(true),
	good:   lipgloss.NewStyle().Foreground(lipgloss.Green),
	warn:   lipgloss.NewStyle().Foreground(lipgloss.Yellow),
	bad:    lipgloss.NewStyle().Foreground(lipgloss.Red).Bold(true),
	accent: lipgloss.NewStyle().Foreground(lipgloss.Cyan),
}

type span struct {
	text  string
	style style
}

type line []span

// styledLine returns a line in one style.
func styledLine(s style, text string) line { return line{{text, s}} }

// sanitize removes or replaces everything in text that moves the cursor, changes colours or has no certain width. Names
// come from outside this program, so they may contain such characters.
func sanitize(text string) string {
	return strings.Map(func(r rune) rune {
		switch {
		case unicode.Is(unicode.Variation_Selector, r):
			return -1
		case unicode.IsPrint(r):
			return r
		}
		return '?'
	}, strings.ToValidUTF8(text, "?"))
}

func width(text string) int { return ansi.StringWidthWc(text) }

// truncate returns text in at most cells cells. If it removes something, an ellipsis shows that.
func truncate(text string, cells int) string {
	for most := cells; most > 0; most-- {
		// TruncateWc does not count some combining characters, which terminals show in a cell of their own.
		if short := ansi.TruncateWc(text, most, "…"); width(short) <= cells {
			return short
		}
	}
	return ""
}

// pad returns text in exactly cells cells.
func pad(text string, cells int, right bool) string {
	text = truncate(text, cells)
	space := strings.Repeat(" ", max(0, cells-width(text)))
	if right {
		return space + text
	}
	return text + space
}

// truncate returns l in at most cells cells.
func (l line) truncate(cells int) line {
	out := make(line, 0, len(l))
	for _, s := range l {
		w := width(s.text)
		if w > cells {
			return append(out, span{truncate(s.text, cells), s.style})
		}
		out, cells = append(out, s), cells-w
	}
	return out
}

// width returns the width of the whole line, in cells.
func (l line) width() int {
	n := 0
	for _, s := range l {
		n += width(s.text)
	}
	return n
}

// joinFitting joins lines in at most cells cells, with gap between them. The first one is always included, cut if necessary.
// A later one is skipped if it does not fit.
func joinFitting(cells int, gap string, all ...line) line {
	var out line
	for _, l := range all {
		switch {
		case len(l) == 0:
		case len(out) == 0:
			out = append(out, l.truncate(cells)...)
		case out.width()+width(gap)+l.width() <= cells:
			out = append(append(out, span{text: gap}), l...)
		}
	}
	return out
}

// alignLeftRight puts b at the right end of a line and cuts a to make room. If the line is too short, it has only a.
func alignLeftRight(cells int, a, b line) line {
	if cells < 2*b.width() {
		return a.truncate(cells)
	}
	a = a.truncate(cells - b.width() - 1)
	space := cells - a.width() - b.width()
	return append(append(append(line{}, a...), span{text: strings.Repeat(" ", space)}), b...)
}

// asciiReplacer replaces characters that a terminal without UTF-8 cannot show. Each replacement has the same width.
var asciiReplacer = strings.NewReplacer(
	"█", "#", "▉", "#", "▊", "#", "▋", "#", "▌", "#", "▍", "-", "▎", "-", "▏", "-", "·", ".", "│", "|", "…", "~", "→", ">", "−", "-",
	"×", "x",
)

// render returns the lines as one text, without a newline at its end.
func render(lines []line, o *Options) string {
	var b strings.Builder
	for i, l := range lines {
		if i > 0 {
			b.WriteByte('\n')
		}
		var text strings.Builder
		for _, s := range l.truncate(o.Width) {
			t := s.text
			if o.ASCII {
				t = asciiReplacer.Replace(t)
			}
			if look, ok := terminalStyles[s.style]; ok && o.Colour && t != "" {
				t = look.Render(t)
			}
			text.WriteString(t)
		}
		b.WriteString(strings.TrimRight(text.String(), " "))
	}
	return b.String()
}
