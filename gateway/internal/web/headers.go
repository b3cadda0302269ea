package web

import (
	"net/http"
	"strings"

	"github.com/kringdb/kring/proto/kverr"
)

// headerSet is a set of request headers that ask a write for an effect.
type headerSet uint

const (
	headersOfKey  headerSet = 1 << iota // the conditions
	headersOfMeta                       // Kring-Meta-*
	headersOfTTL                        // Kring-TTL, which only answers have
	headersOfPart                       // Content-Range

	headersOfValue = headersOfMeta | headersOfTTL | headersOfPart
)

// refuseIgnored refuses a write with one of the headers that its route would ignore. The client would take the write for
// conditional, or the header for stored. Headers that clients and proxies add on their own, such as Content-Type, always pass.
func refuseIgnored(h http.Header, ignored headerSet) error {
	switch {
	case ignored&headersOfKey != 0 && (h["If-Match"] != nil || h["If-None-Match"] != nil):
		return kverr.New(kverr.BadRequest, "If-Match and If-None-Match have no effect here: leave them out; in a batch, give each line its if_version")
	case ignored&headersOfTTL != 0 && h["Kring-Ttl"] != nil:
		return kverr.New(kverr.BadRequest, "Kring-TTL is a header of answers: give ttl= in the query, or ttl in the line of a batch")
	case ignored&headersOfPart != 0 && h["Content-Range"] != nil:
		return kverr.New(kverr.BadRequest, "Content-Range: a value is written whole or not at all")
	case ignored&headersOfMeta == 0:
		return nil
	}
	for name := range h {
		if strings.HasPrefix(name, metaPrefix) {
			return kverr.Newf(kverr.BadRequest, "%s would not be stored: send it with the PUT of a value, or as meta in the line of a batch", name)
		}
	}
	return nil
}
