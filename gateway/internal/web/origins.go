package web

import (
	"cmp"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"github.com/kringdb/kring/gateway/internal/web/admin"
	"github.com/kringdb/kring/gateway/internal/web/exchange"
	"github.com/kringdb/kring/gateway/internal/web/problem"
	"github.com/kringdb/kring/internal/wording"
)

// Browsers let a page use a server at another origin only if that server agrees (CORS). The gateway never agrees to
// credentials that the browser adds, so a page must send its token itself.

const (
	anyOrigin      = "*"
	allowedMethods = "GET, HEAD, PUT, POST, PATCH, DELETE"
	// The star covers Kring-Meta-*. The names are for browsers that do not know it.
	exposedHeaders  = "ETag, Kring-TTL, Kring-Node, Kring-Epoch, Idempotency-Replayed, Request-Id, Retry-After, Link, Content-Range, *"
	preflightMaxAge = "600" // seconds
)

// originCheck decides which pages may use the gateway from a browser.
type originCheck struct {
	sameOrigin *http.CrossOriginProtection
	allowed    map[string]bool // origins in the form that browsers send
}

func newOriginCheck(origins []string) (*originCheck, error) {
	c := &originCheck{sameOrigin: http.NewCrossOriginProtection(), allowed: map[string]bool{}}
	for _, text := range origins {
		origin, err := ParseOrigin(text)
		if err != nil {
			return nil, fmt.Errorf("gateway: AllowedOrigins: %w", err)
		}
		c.allowed[origin] = true
	}
	return c, nil
}

// ParseOrigin checks an entry of Config.AllowedOrigins, and returns it as browsers send it.
func ParseOrigin(text string) (string, error) {
	if text == anyOrigin {
		return text, nil
	}
	u, err := url.Parse(strings.ToLower(strings.TrimSuffix(text, "/")))
	if err != nil || u.Scheme == "" || u.Hostname() == "" || strings.Contains(u.Host, "*") ||
		*u != (url.URL{Scheme: u.Scheme, Host: u.Host}) {
		return "", fmt.Errorf("%q is no origin: write the scheme and the host, such as https://app.example.org or http://localhost:3000", text)
	}
	usualPort := map[string]string{"http": ":80", "https": ":443"}[u.Scheme]
	return u.Scheme + "://" + strings.TrimSuffix(u.Host, usualPort), nil
}

// allows reports whether the page that has sent a request is on the list. The star stands for untrusted pages, so it
// opens only the routes of keys.
func (c *originCheck) allows(origin string, r *http.Request) bool {
	forKeys := requiredAccess(r.Method, r.URL.Path) == needsKeyRights && !admin.HandlerAuthorizes(r.URL.Path)
	return origin != "" && origin != anyOrigin && (c.allowed[origin] || c.allowed[anyOrigin] && forKeys)
}

// handleCORS returns an error if a page of another origin may not send the request. It answers a preflight itself, before
// any check of tokens, because browsers send none with it.
func (c *originCheck) handleCORS(x *exchange.Exchange, r *http.Request) (answered bool, err error) {
	origin, header := r.Header.Get("Origin"), x.Header()
	preflight := r.Method == http.MethodOptions && origin != "" && r.Header["Access-Control-Request-Method"] != nil
	if len(c.allowed) > 0 {
		header.Add("Vary", "Origin")
	}
	if !c.allows(origin, r) {
		mayEmbed := origin == "" && len(c.allowed) > 0 && c.allows(refererOrigin(r), r)
		if mayEmbed {
			header.Add("Vary", "Referer")
		} else {
			header["Cross-Origin-Resource-Policy"] = sameOriginPolicy
		}
		if preflight || c.sameOrigin.Check(r) != nil || isEmbedded(r) && !mayEmbed {
			return false, errCrossOrigin(cmp.Or(origin, refererOrigin(r)), r)
		}
		return false, nil
	}
	header.Set("Access-Control-Allow-Origin", origin)
	if !preflight {
		header.Set("Access-Control-Expose-Headers", exposedHeaders)
		return false, nil
	}
	header.Add("Vary", "Access-Control-Request-Headers")
	header.Set("Access-Control-Allow-Methods", allowedMethods)
	header["Access-Control-Allow-Headers"] = r.Header["Access-Control-Request-Headers"]
	header.Set("Access-Control-Max-Age", preflightMaxAge)
	x.WriteHeader(http.StatusNoContent)
	return true, nil
}

// Without CORS, a page can still run an answer as a script, show it as an image, or learn its status from an object
// element. Such a request names its page only in Referer. sameOriginPolicy makes the browser drop the answer. Frames
// and objects ignore it, so isEmbedded finds those.
var sameOriginPolicy = []string{"same-origin"}

// isEmbedded reports whether a page of another origin has sent a request that is not the opening of a link.
func isEmbedded(r *http.Request) bool {
	site := r.Header["Sec-Fetch-Site"]
	return len(site) > 0 && site[0] != "same-origin" && site[0] != "none" && r.Header["Sec-Fetch-Dest"] != nil &&
		r.Header.Get("Sec-Fetch-Dest") != "document"
}

func refererOrigin(r *http.Request) string {
	page, err := url.Parse(r.Referer())
	if err != nil || page.Host == "" {
		return ""
	}
	return page.Scheme + "://" + page.Host
}

// errCrossOrigin explains the refusal of a page. Over plain HTTP, browsers send no Sec-Fetch-Site, and the check compares
// Origin with Host. That fails for the gateway's own dashboard if a proxy replaces Host.
func errCrossOrigin(origin string, r *http.Request) error {
	detail := "a page of another origin has sent this request: to allow that, give its origin to the gateway's --allow-origin"
	if page, err := url.Parse(origin); err == nil && page.Host != "" {
		detail = fmt.Sprintf("a page at %s has sent this request: to allow that, start the gateway with "+
			"--allow-origin %s", origin, wording.ShellWord(origin))
		if r.Header["Sec-Fetch-Site"] == nil {
			detail = fmt.Sprintf("the page is at %s, but the Host header is %q. If a proxy is in front of the gateway, make it pass the Host header "+
				"on (nginx: proxy_set_header Host $http_host), and start the gateway with --allow-host %s. For a page on another origin, "+
				"start the gateway with --allow-origin %s",
				origin, r.Host, wording.ShellWord(page.Hostname()), wording.ShellWord(origin))
		}
	}
	return &problem.Refusal{Status: http.StatusForbidden, Code: "cross_origin", Title: "Cross-origin request refused", Detail: detail}
}
