package exchange

import (
	"regexp"
	"strings"
)

// pathPrefixHeader is the header in which a proxy names the path below which it serves the gateway. It is not
// X-Forwarded-Prefix, which some proxies send unasked: their clients may add that path to each link themselves.
const pathPrefixHeader = "Kring-Path-Prefix"

// validPathPrefix excludes what could lead a link to another host, or end it.
var validPathPrefix = regexp.MustCompile(`^(/[\w.~%!$&'()*+=:@-]+)+$`)

// LinkTo returns the path at which the client reaches one of the gateway's paths.
func (x *Exchange) LinkTo(path string) string {
	prefix := strings.TrimSuffix(x.Request.Header.Get(pathPrefixHeader), "/")
	if prefix == "" || !validPathPrefix.MatchString(prefix) {
		return path
	}
	return prefix + path
}
