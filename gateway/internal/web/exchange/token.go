package exchange

import (
	"net/http"
	"net/url"
	"strings"

	"github.com/kringdb/kring/ring/access"
)

// TokenOf returns the token in a request's header; empty: none.
func TokenOf(r *http.Request) string {
	if lines := r.Header["Authorization"]; len(lines) == 1 {
		if kind, token, ok := strings.Cut(lines[0], " "); ok && strings.EqualFold(kind, "Bearer") {
			return strings.TrimSpace(token)
		}
		return basicToken(r)
	}
	return ""
}

// Tools that know only a user and a password send the token as the password. A browser that has learned a password adds
// it to the requests of any page. So the gateway never asks a browser for one, and ignores it in requests of other pages.

// basicToken returns the token in Basic authentication; empty: none. Any other password may be meant for a proxy in
// front of the gateway, so that request stays anonymous.
func basicToken(r *http.Request) string {
	_, password, ok := r.BasicAuth()
	if password = strings.TrimSpace(password); !ok || !access.ResemblesSecret(password) || isCrossOrigin(r) {
		return ""
	}
	return password
}

// isCrossOrigin reports whether a browser has sent a request for a page of another origin.
func isCrossOrigin(r *http.Request) bool {
	if site := r.Header.Get("Sec-Fetch-Site"); site != "" {
		return site != "same-origin" && site != "none"
	}
	for _, name := range []string{"Origin", "Referer"} {
		if text := r.Header.Get(name); text != "" {
			page, err := url.Parse(text)
			return err != nil || page.Host != r.Host
		}
	}
	return false
}

// authChallenges returns the WWW-Authenticate of a 401. Some libraries send a password only after it has asked for Basic.
func authChallenges(r *http.Request) []string {
	if r.Header["Sec-Fetch-Site"] != nil || r.Header["Origin"] != nil || strings.HasPrefix(r.UserAgent(), "Mozilla/") {
		return []string{"Bearer"}
	}
	return []string{"Bearer", `Basic realm="Kring"`}
}

// Rights returns the present rights of the request's sender. They end when the token is revoked or expires.
func (x *Exchange) Rights() (*access.Holder, error) {
	return x.pool.core.Rights(TokenOf(x.Request), x.AccessPurpose)
}
