package command

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/kringdb/kring/gateway/internal/redis/resp"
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
	if len(pattern) > MaxPatternBytes {
		return resp.Errorf("LIMIT the pattern has %d bytes: give at most %d", len(pattern), MaxPatternBytes)
	}
	return resp.Null
}

// scanOf returns HSCAN, SSCAN or ZSCAN. They return all matches at once, because the collection is one value.
func scanOf(t Type, columns ...func(*member) resp.Value) func(*call) resp.Value {
	// A pattern can take its length times the length of a name. This bound keeps a command below a second.
	const maxWork = 1 << 28
	return func(c *call) resp.Value {
		_, failure := ParseScan(c.args[2:3], false)
		require(!failure.Failed(), refusal(failure.Text))
		e := c.collection(1, t)
		o, failure := ParseScan(c.args[2:], false)
		require(!failure.Failed() || e.count() == 0, refusal(failure.Text)) // Redis ignores the options for an absent key
		if len(o.Pattern)*e.Size() > maxWork {
			panic(refusal(fmt.Sprintf("LIMIT the pattern is too long for a %s of %d bytes: shorten it", t, e.Size())))
		}
		items := slices.DeleteFunc(slices.Clone(e.members.all()), func(m member) bool { return !Match(o.Pattern, m.name) })
		return resp.Array(resp.Bulk("0"), listing(resp.KindArray, items, columns...))
	}
}
