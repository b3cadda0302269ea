package exchange

import (
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client"
)

// maxTags bounds the number of tags in one If-Match or If-None-Match.
const maxTags = 256

// tagList is a parsed If-Match or If-None-Match.
type tagList struct {
	Present bool
	Any     bool     // "*"
	strong  []uint64 // versions that strong tags name
	weak    []uint64 // versions that strong and weak tags name
}

// parseTags parses "*" or a list of entity tags (1#entity-tag in RFC 9110). It drops tags that no version has, such as
// `"abc"` and `"05"`, because they match nothing. Malformed text is an error: if the gateway ignored a condition, the
// write would be unconditional.
func parseTags(name string, lines []string) (tagList, error) {
	list := tagList{Present: len(lines) > 0}
	if !list.Present {
		return list, nil
	}
	if !valuesDiffer(lines) { // "*" twice is no list
		lines = lines[:1]
	}
	rest := strings.Join(lines, ",")
	if strings.Trim(rest, " \t") == "*" {
		list.Any = true
		return list, nil
	}
	for count := 0; ; {
		rest = strings.TrimLeft(rest, " \t,") // RFC 9110 allows empty elements
		if rest == "" {
			if count == 0 {
				return tagList{}, badTags(name)
			}
			return list, nil
		}
		count++
		if count > maxTags {
			return tagList{}, kverr.Newf(kverr.BadRequest, "%s names more than %d entity tags", name, maxTags)
		}
		weak, opaque, after, ok := cutTag(rest)
		after = strings.TrimLeft(after, " \t")
		if !ok || after != "" && after[0] != ',' {
			return tagList{}, badTags(name)
		}
		rest = after
		if version, ours := versionOfTag(opaque); ours {
			list.weak = append(list.weak, version)
			if !weak {
				list.strong = append(list.strong, version)
			}
		}
	}
}

func badTags(name string) error {
	return kverr.Newf(kverr.BadRequest, `%s must be * or a list of entity tags in double quotes, such as "17"`, name)
}

// cutTag cuts one entity tag off the front of s.
func cutTag(s string) (weak bool, opaque, rest string, ok bool) {
	s, weak = strings.CutPrefix(s, "W/")
	s, ok = strings.CutPrefix(s, `"`)
	if !ok {
		return false, "", "", false
	}
	end := strings.IndexByte(s, '"')
	if end < 0 {
		return false, "", "", false
	}
	for i := range end {
		if c := s[i]; c < 0x21 || c == 0x7f {
			return false, "", "", false
		}
	}
	return weak, s[:end], s[end+1:], true
}

// versionOfTag returns the version that a tag names. Versions start at 1 and have no sign and no leading zeros.
func versionOfTag(opaque string) (uint64, bool) {
	version, err := strconv.ParseUint(opaque, 10, 64)
	return version, err == nil && version != 0 && opaque[0] != '0' && opaque[0] != '+'
}

// Conditions are the preconditions of one request.
type Conditions struct {
	ifMatch, IfNoneMatch tagList
}

// ParseConditions parses If-Match and If-None-Match.
func ParseConditions(h http.Header) (c Conditions, err error) {
	if c.ifMatch, err = parseTags("If-Match", h["If-Match"]); err != nil {
		return c, err
	}
	c.IfNoneMatch, err = parseTags("If-None-Match", h["If-None-Match"])
	return c, err
}

// ForMutation returns the condition that the node checks. The second result is false if the request has none.
func (c *Conditions) ForMutation() (client.Condition, bool) {
	var out client.Condition
	switch {
	case c.ifMatch.Any:
		out.IfExists = true
	case c.ifMatch.Present:
		out.IfVersions = c.ifMatch.strong
		if len(out.IfVersions) == 0 {
			// No key has version 0. So the condition fails, and the error contains the current version.
			out.IfVersions = []uint64{0}
		}
	}
	switch {
	case c.IfNoneMatch.Any:
		out.IfAbsent = true
	case c.IfNoneMatch.Present:
		out.IfNotVersions = c.IfNoneMatch.weak
	}
	return out, c.ifMatch.Present || c.IfNoneMatch.Present
}

// ForRead checks the conditions for an existing key at version. It returns 0 to continue, or the status 304 or 412.
func (c *Conditions) ForRead(version uint64) int {
	if c.ifMatch.Present && !c.ifMatch.Any && !slices.Contains(c.ifMatch.strong, version) {
		return http.StatusPreconditionFailed
	}
	if c.IfNoneMatch.Present && (c.IfNoneMatch.Any || slices.Contains(c.IfNoneMatch.weak, version)) {
		return http.StatusNotModified
	}
	return 0
}

// explainUnmatchableTag explains an If-Match that fails because of the form of its tags, and otherwise returns "". Proxies that
// compress answers change the tags: nginx marks them as weak, and Apache adds to them.
func explainUnmatchableTag(h http.Header, version uint64) string {
	list, err := parseTags("If-Match", h["If-Match"])
	switch {
	case err != nil || !list.Present || list.Any || slices.Contains(list.strong, version):
		return ""
	case slices.Contains(list.weak, version):
		return fmt.Sprintf(`; If-Match never matches a weak tag such as W/"%d": send it without W/, as "%d"`, version, version)
	case len(list.strong) == 0 && len(list.weak) > 0:
		return `; If-Match never matches a weak tag (W/): send tags without W/`
	case len(list.strong) == 0:
		return fmt.Sprintf(`; no version has the tag in If-Match: send the ETag as Kring gave it, such as "%d"`, version)
	}
	return ""
}
