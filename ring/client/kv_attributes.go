package client

import (
	"strings"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
)

// checkAttributes refuses attributes that no HTTP header can carry. A gateway could not return the value with them.
func checkAttributes(a *kringv1.Attributes) error {
	if a == nil {
		return nil
	}
	for _, field := range [...]struct{ name, text string }{
		{"the content type", a.GetContentType()}, {"the content encoding", a.GetContentEncoding()},
	} {
		if !isHeaderValue(field.text) {
			return kverr.Newf(kverr.BadRequest, "%s %q has control characters: leave them out", field.name, field.text)
		}
	}
	for name, value := range a.GetMetadata() {
		if !isHeaderName(name) {
			return kverr.Newf(kverr.BadRequest, "%q cannot be a name of metadata: use letters, digits and - . _", name)
		}
		if !isHeaderValue(value) {
			return kverr.Newf(kverr.BadRequest, "the metadata %s has control characters: leave them out, or encode the text", name)
		}
	}
	return nil
}

// isHeaderValue reports whether s can be the value of an HTTP header.
func isHeaderValue(s string) bool {
	for i := range len(s) {
		if s[i] < ' ' && s[i] != '\t' || s[i] == 0x7f {
			return false
		}
	}
	return true
}

// isHeaderName reports whether s is a token of RFC 9110.
func isHeaderName(s string) bool {
	for i := range len(s) {
		c := s[i]
		if letter := 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' || '0' <= c && c <= '9'; !letter && strings.IndexByte("!#$%&'*+-.^_`|~", c) < 0 {
			return false
		}
	}
	return s != ""
}
