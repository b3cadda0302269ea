package command

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/kringdb/kring/gateway/internal/redis/resp"
	"github.com/kringdb/kring/internal/glob"
	"github.com/kringdb/kring/internal/tree"
)

// ScanOptions are the arguments of SCAN and its relatives.
type ScanOptions struct {
	Cursor  uint64
	Pattern string
	Count   int64
	Type    string // in lower case; empty: any
}

// ParseScan parses the arguments from the cursor on. Only SCAN itself takes TYPE.
func ParseScan(args []string, withType bool) (o ScanOptions, failure resp.Value) {
	o = ScanOptions{Pattern: "*", Count: 10}
	var err error
	if o.Cursor, err = strconv.ParseUint(args[0], 10, 64); err != nil {
		return o, resp.Error("ERR invalid cursor")
	}
	for option := range slices.Chunk(args[1:], 2) {
		name, ok := strings.ToLower(option[0]), len(option) == 2
		switch {
		case ok && name == "match":
			o.Pattern = option[1]
		case ok && name == "type" && withType:
			o.Type = strings.ToLower(option[1])
		case ok && name == "count":
			if o.Count, ok = resp.ParseInt(option[1]); !ok {
				return o, resp.Error(string(errNotInt))
			}
			ok = o.Count > 0
		default:
			ok = false
		}
		if !ok {
			return o, resp.Error(string(errSyntax))
		}
	}
	return o, CheckPattern(o.Pattern)
}

// CheckPattern returns an error answer if a pattern is too long.
func CheckPattern(pattern string) resp.Value {
	if len(pattern) > glob.MaxPatternBytes {
		return resp.Errorf("LIMIT the pattern has %d bytes: give at most %d", len(pattern), glob.MaxPatternBytes)
	}
	return resp.Null
}

// A call examines at least minScanMembers members of a tree, because it stores a cursor.
const (
	minScanMembers = 100
	maxScanMembers = 10_000
	maxScanBytes   = 1 << 20
)

// scanCommand returns HSCAN, SSCAN or ZSCAN. They return all matches of a flat collection at once.
func scanCommand(t Type, columns ...func(*member) resp.Value) func(*call) resp.Value {
	// A pattern can take its length times the length of a name. This bound keeps a command below a second.
	const maxWork = 1 << 28
	return func(c *call) resp.Value {
		_, failure := ParseScan(c.args[2:3], false)
		require(!failure.IsError(), errorReply(failure.Text))
		e := c.collectionOrEmpty(1, t)
		o, failure := ParseScan(c.args[2:], false)
		require(!failure.IsError() || e.count() == 0, errorReply(failure.Text)) // Redis ignores the options for an absent key
		var items []member
		var next uint64
		if e.paged {
			items, next = c.scanTree(e, o)
		} else {
			items = c.readMembers(e.members, 0, e.count(), false)
		}
		bytes := 0
		for i := range items {
			bytes += len(items[i].name)
		}
		if len(o.Pattern)*bytes > maxWork {
			panic(errorReply(fmt.Sprintf("LIMIT the pattern is too long for names of %d bytes: shorten it", bytes)))
		}
		items = slices.DeleteFunc(items, func(m member) bool { return !glob.Match(o.Pattern, m.name) })
		return resp.Array(resp.Bulk(strconv.FormatUint(next, 10)), membersAnswer(resp.KindArray, items, columns...))
	}
}

// scanTree returns the next members in the order of their names, and the cursor after them. It visits only the names that
// begin with the pattern's literal prefix.
func (c *call) scanTree(e *Entry, o ScanOptions) (items []member, next uint64) {
	prefix, keyOf, parse := glob.LiteralPrefix(o.Pattern), func(name string) string { return name }, memberOf
	if e.Type == SortedSet {
		keyOf, parse = tree.NameKey, parseNameItem
	}
	start := prefix
	if o.Cursor != 0 {
		name, err := c.keys.LoadCursor(c.args[1], o.Cursor)
		must(err)
		start = max(start, name)
	}
	from, bytes := e.tree.Rank(keyOf(start)), 0
	most := int(min(max(o.Count, minScanMembers*int64(c.PageBytes)/tree.PageBytes, 1), maxScanMembers))
	for m := range mapSeq(e.tree.Between(from, min(from+most+1, e.count()), false), parse) {
		if !strings.HasPrefix(m.name, prefix) {
			break
		}
		if len(items) == most || bytes > maxScanBytes {
			next, err := c.keys.StoreCursor(c.args[1], tree.Separator(items[len(items)-1].name, m.name))
			must(err)
			return items, next
		}
		items, bytes = append(items, m), bytes+len(m.name)+len(m.value)
	}
	return items, 0
}
