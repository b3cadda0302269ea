package top

import (
	"regexp"
	"slices"
	"strings"
)

// nameWordPattern finds the places at which a name may be cut. A number of up to eight digits stays whole.
var nameWordPattern = regexp.MustCompile(`\d{1,8}[-_. /]*|[^-_. /\d]{1,12}[-_. /]*|[-_. /]+`)

// shortNames has the shorter forms of the names that are too long.
type shortNames map[string]string

func (s shortNames) displayName(name string) string {
	if short, ok := s[name]; ok {
		return sanitize(short)
	}
	return sanitize(name)
}

// shortenNames returns forms of about so many cells. The names of members usually differ in their last words, before a common domain. So a
// form drops the words with which all long names end, and then its first words. It exceeds the cells rather than equal another form.
func shortenNames(names []string, cells int) shortNames {
	words := map[string][]string{}
	for _, name := range names {
		if width(name) > cells {
			words[name] = nameWordPattern.FindAllString(name, -1)
		}
	}
	end := ""
	for dropCommonEnd(words) {
		end = "…"
	}
	short := shortNames{}
	for more := 0; ; more++ {
		taken, distinct := map[string]bool{}, true
		for name, all := range words {
			form := func(from int) string {
				return strings.Repeat("…", min(from, 1)) + strings.TrimRight(strings.Join(all[from:], ""), "-_. /") + end
			}
			from := 0
			for from < len(all)-1 && width(form(from)) > cells+more {
				from++
			}
			short[name], distinct = form(from), distinct && !taken[form(from)]
			taken[form(from)] = true
		}
		if distinct {
			return short
		}
		if !slices.ContainsFunc(names, func(name string) bool { return width(name) > cells+more }) {
			return nil
		}
	}
}

// dropCommonEnd removes the last word of several names, if it is the same in all and no name's only one.
func dropCommonEnd(words map[string][]string) bool {
	last := map[string]bool{}
	for _, all := range words {
		if len(all) < 2 {
			return false
		}
		last[all[len(all)-1]] = true
	}
	if len(words) < 2 || len(last) > 1 {
		return false
	}
	for name, all := range words {
		words[name] = all[:len(all)-1]
	}
	return true
}

// nameColumnWidth is the room that a name gets before other columns make way for it.
func nameColumnWidth(o *Options) int { return max(12, o.Width/6) }

// shortNodeNames returns the short forms of all nodes, so that a node has the same one in each table.
func shortNodeNames(s *Snapshot, o *Options) shortNames {
	var names []string
	if m := s.Members.Value; m != nil {
		for i := range m.Nodes {
			names = append(names, m.Nodes[i].Node)
		}
	}
	return shortenNames(names, nameColumnWidth(o))
}

// addNames adds a cell with names. If the table has room, it shows them whole.
func (c *column) addNames(look style, short shortNames, separator string, names ...string) {
	forms := make([]string, len(names))
	for i, name := range names {
		forms[i] = short.displayName(name)
	}
	c.add(look, strings.Join(forms, separator))
	c.fullNameCells = append(c.fullNameCells, span{sanitize(strings.Join(names, separator)), look})
}
