package usage

import (
	"slices"
	"strings"

	"github.com/kringdb/kring/internal/tree"
	"github.com/kringdb/kring/ring"
)

// span has the keys from from up to to, which is not included.
type span struct{ from, to string }

// endOfKeys is above all keys.
var endOfKeys = strings.Repeat("\xff", ring.MaxKeyBytes+1)

// spanOf returns the keys that begin with prefix.
func spanOf(prefix string) span {
	end := []byte(prefix)
	for len(end) > 0 && end[len(end)-1] == 0xff {
		end = end[:len(end)-1]
	}
	if len(end) == 0 {
		return span{prefix, endOfKeys}
	}
	end[len(end)-1]++
	return span{prefix, string(end)}
}

// spans is a set of keys. Its members are in order, and do not overlap.
type spans []span

// userSpans returns the keys that begin with one of the prefixes, without the pages and anchors of collections.
func userSpans(prefixes [][]byte) (all spans) {
	sorted := make([]string, len(prefixes))
	for i, prefix := range prefixes {
		sorted[i] = string(prefix)
	}
	slices.Sort(sorted)
	for _, prefix := range sorted {
		if len(all) == 0 || !strings.HasPrefix(prefix, all[len(all)-1].from) {
			all = append(all, spanOf(prefix))
		}
	}
	for _, prefix := range tree.HiddenPrefixes {
		hidden := spanOf(prefix)
		all = append(all.within(span{"", hidden.from}), all.within(span{hidden.to, endOfKeys})...)
	}
	return all
}

// within returns the keys of s that are in bounds.
func (s spans) within(bounds span) (common spans) {
	for _, one := range s {
		if one = (span{max(one.from, bounds.from), min(one.to, bounds.to)}); one.from < one.to {
			common = append(common, one)
		}
	}
	return common
}

func (s spans) has(key string) bool {
	return slices.ContainsFunc(s, func(one span) bool { return one.from <= key && key < one.to })
}
