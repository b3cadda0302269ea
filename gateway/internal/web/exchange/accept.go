package exchange

import (
	"mime"
	"net/http"
	"strconv"
	"strings"
)

// Accepts reports whether the Accept header names a media type, with a quality above 0. Wildcards do not count: the gateway
// sends special types only to clients that know them.
func Accepts(h http.Header, mediaType string) bool {
	for part := range strings.SplitSeq(strings.Join(h["Accept"], ","), ",") {
		named, parameters, err := mime.ParseMediaType(part) // the result is in lower case
		if err != nil || named != mediaType {
			continue
		}
		quality, err := strconv.ParseFloat(parameters["q"], 64)
		return err != nil || quality > 0
	}
	return false
}
