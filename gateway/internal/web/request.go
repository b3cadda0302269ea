package web

import (
	"cmp"
	"net/http"
	"net/textproto"
	"net/url"
	"slices"
	"strings"

	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/gateway/internal/web/exchange"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client"
)

const (
	keyPathPrefix       = "/v1/kv/"
	keyBase64PathPrefix = "/v1/kv-base64/"
)

// MaxAttributeBytes bounds Content-Type, Content-Encoding and Kring-Meta-* of one value together. A name counts without
// its prefix Kring-Meta-.
const MaxAttributeBytes = 8 << 10

var errEncodedPathPrefix = kverr.New(kverr.BadRequest, "the part of the path before the key must not be percent-encoded")

// isKeyPath reports whether a path is that of one key.
func isKeyPath(path string) bool {
	return strings.HasPrefix(path, keyPathPrefix) || strings.HasPrefix(path, keyBase64PathPrefix)
}

// keyFromPath returns the key in a request's URL: the rest of the path after the prefix, unescaped once.
//
// net/url has unescaped the path exactly once into Path. The path as it was sent is RawPath, or Path if RawPath is
// empty. Unescaping does not change the prefixes. So if the sent path begins with a prefix, Path begins with the same
// bytes, and the rest of Path is the key. The key is a copy, so it may outlive the request.
func keyFromPath(u *url.URL) ([]byte, error) {
	switch sent := cmp.Or(u.RawPath, u.Path); {
	case strings.HasPrefix(sent, keyPathPrefix):
		return core.CheckKey([]byte(u.Path[len(keyPathPrefix):]))
	case strings.HasPrefix(sent, keyBase64PathPrefix):
		key, err := exchange.DecodeBase64(u.Path[len(keyBase64PathPrefix):])
		if err != nil {
			return nil, err
		}
		return core.CheckKey(key)
	}
	return nil, errEncodedPathPrefix
}

const metaPrefix = "Kring-Meta-" // in the canonical form of http.Header

// parseAttributes reads the attributes that are stored with a value from the request's header. It joins repeated lines
// as RFC 9110 says. The second result is false if there are no attributes.
func parseAttributes(h http.Header) (client.Attributes, bool, error) {
	a := client.Attributes{
		ContentType:     strings.Join(h["Content-Type"], ", "),
		ContentEncoding: strings.Join(h["Content-Encoding"], ", "),
	}
	var err error
	if a.Metadata, err = parseMeta(h); err != nil {
		return a, false, err
	}
	size := sizeOfAttributes(&a)
	if size > MaxAttributeBytes {
		return a, false, kverr.Newf(kverr.BadRequest,
			"Content-Type, Content-Encoding and Kring-Meta-* have %d bytes together: at most %d are kept", size, MaxAttributeBytes)
	}
	return a, size > 0, nil
}

// parseMeta returns the metadata in Kring-Meta-*, or nil if there is none.
func parseMeta(h http.Header) (meta map[string]string, err error) {
	for name, lines := range h {
		short, found := strings.CutPrefix(name, metaPrefix)
		switch {
		case !found:
			continue
		case short == "":
			return nil, kverr.New(kverr.BadRequest, "Kring-Meta- needs a name after it, such as Kring-Meta-Owner")
		case meta == nil:
			meta = make(map[string]string)
		}
		meta[strings.ToLower(short)] = strings.Join(lines, ", ")
	}
	return meta, nil
}

// sizeOfAttributes returns the bytes that count against MaxAttributeBytes.
func sizeOfAttributes(a *client.Attributes) int {
	size := len(a.ContentType) + len(a.ContentEncoding)
	for name, value := range a.Metadata {
		size += len(name) + len(value)
	}
	return size
}

var defaultContentType = []string{"application/octet-stream"}

// setAttributes adds the stored attributes to the header of an answer. Other clients may have stored names and values
// that HTTP does not allow. net/http drops such names, and replaces line breaks in values with spaces.
func setAttributes(h http.Header, a *client.Attributes) {
	if a.ContentType == "" {
		h["Content-Type"] = defaultContentType
	} else {
		h["Content-Type"] = []string{printable(a.ContentType)}
	}
	if a.ContentEncoding != "" {
		h["Content-Encoding"] = []string{printable(a.ContentEncoding)}
	}
	for name, value := range a.Metadata {
		h[metaPrefix+textproto.CanonicalMIMEHeaderKey(name)] = []string{printable(value)}
	}
}

// printable replaces control characters with spaces. Older releases have stored them, and strict clients refuse an
// answer that has one in its header.
func printable(value string) string {
	isControl := func(c byte) bool { return c < ' ' && c != '\t' || c == 0x7f }
	if !slices.ContainsFunc([]byte(value), isControl) {
		return value
	}
	clean := []byte(value)
	for i, c := range clean {
		if isControl(c) {
			clean[i] = ' '
		}
	}
	return string(clean)
}
