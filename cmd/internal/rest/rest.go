// Package rest is the command line's client for the REST interface of gateways.
package rest

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"mime"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/parse"
	"github.com/kringdb/kring/internal/progress"
	"github.com/kringdb/kring/internal/system"
)

const (
	dialTimeout      = 2 * time.Second
	maxProblemBytes  = 2 << 20  // a problem may contain the plan for 1,000 nodes
	maxResponseBytes = 64 << 20 // limit for a JSON answer; a partition map of 16,384 partitions takes a few MiB
)

// Client sends requests to the first gateway of several that can serve them.
type Client struct {
	baseURLs   []*url.URL
	addresses  [][]*url.URL       // baseURLs by the address that they come from; one without a port has two
	preference *gatewayPreference // nil: there is one address
	http       *http.Client
	token      string // sent over HTTPS, and over plain connections to this machine
}

// Options say how a client recognizes gateways, and what it may do.
type Options struct {
	CA    string // PEM file of the authorities that sign the gateways' certificates; empty: those of the system
	Token string // empty: none
	// Connections is how many connections to each gateway stay open between requests; 0: two.
	Connections int
}

// TokenVariable is the environment variable with a token. There is no flag for it, because other users of the machine
// can see flags.
const TokenVariable = "KRING_TOKEN"

// OptionsFromEnv returns the options that KRING_CA, KRING_TOKEN and KRING_TOKEN_FILE set.
func OptionsFromEnv() (Options, error) {
	file := os.Getenv("KRING_TOKEN_FILE")
	if strings.TrimSpace(os.Getenv(TokenVariable)) != "" {
		file = ""
	}
	return ReadOptions(os.Getenv("KRING_CA"), file)
}

// ReadOptions returns the options with these files. Without a token file, it uses KRING_TOKEN.
func ReadOptions(ca, tokenFile string) (Options, error) {
	token, err := readToken(tokenFile)
	return Options{CA: ca, Token: token}, err
}

// New returns a client for the gateways at these addresses, each "http://HOST:PORT". It tries them in this order.
// parseAddress describes which parts of an address are optional.
func New(addresses []string) (*Client, error) {
	o, err := OptionsFromEnv()
	if err != nil {
		return nil, err
	}
	return NewWithOptions(addresses, o)
}

// NewWithOptions is New with options of the caller instead of those of the environment.
func NewWithOptions(addresses []string, o Options) (*Client, error) {
	trusted, err := o.TLS()
	if err != nil {
		return nil, err
	}
	c := &Client{token: o.Token, http: &http.Client{
		Transport: &http.Transport{
			DialContext:         system.Dialer(&net.Dialer{Timeout: dialTimeout}),
			Proxy:               http.ProxyFromEnvironment,
			DisableCompression:  true, // values arrive exactly as they are stored
			TLSHandshakeTimeout: dialTimeout,
			TLSClientConfig:     trusted,
			MaxIdleConnsPerHost: o.Connections,
		},
		// Do not follow redirects: keys are bytes, and a redirect could lead to another key.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}}
	for _, a := range addresses {
		bases, err := parseAddress(strings.TrimSpace(a))
		if err != nil {
			return nil, err
		}
		if len(c.baseURLs) > 0 && len(bases) > 0 {
			c.preference = &gatewayPreference{}
		}
		if len(bases) > 0 {
			c.addresses = append(c.addresses, bases)
		}
		c.baseURLs = append(c.baseURLs, bases...)
	}
	if len(c.baseURLs) == 0 {
		return nil, errors.New("no address of a gateway given")
	}
	for _, base := range c.baseURLs {
		if base.User != nil && c.sendsToken(base) {
			return nil, errTwoSecrets
		}
	}
	return c, nil
}

// TLS returns the configuration for HTTPS.
func (o *Options) TLS() (*tls.Config, error) {
	config := &tls.Config{MinVersion: tls.VersionTLS12}
	if o.CA == "" {
		return config, nil
	}
	text, err := parse.File(o.CA, maxCABytes)
	if err != nil {
		return nil, fmt.Errorf("authorities: %w", err)
	}
	if decoded, err := parse.Text(text); err == nil { // comments may have another encoding
		text = decoded
	}
	config.RootCAs = x509.NewCertPool()
	if !config.RootCAs.AppendCertsFromPEM(text) {
		return nil, fmt.Errorf("%s has no certificate: give ca.pem, which 'kring certs new' wrote", o.CA)
	}
	return config, nil
}

// sendsToken reports whether requests to this address carry the token. Others could read it on a connection that is not
// encrypted, unless that stays on this machine.
func (c *Client) sendsToken(u *url.URL) bool {
	ip := net.ParseIP(u.Hostname())
	return c.token != "" && (u.Scheme == "https" || u.Hostname() == "localhost" || ip != nil && ip.IsLoopback())
}

// authorize adds the token, or the name and password in the address, which a proxy may need.
func (c *Client) authorize(request *http.Request, user *url.Userinfo) {
	if c.sendsToken(request.URL) {
		request.Header.Set("Authorization", "Bearer "+c.token)
	} else if user != nil {
		password, _ := user.Password()
		request.SetBasicAuth(user.Username(), password)
	}
}

// Close closes idle connections.
func (c *Client) Close() { c.http.CloseIdleConnections() }

// KeyPath returns the path of key in base64. It works for keys with any bytes, even if a proxy normalizes paths.
func KeyPath(key []byte) string { return "/v1/kv-base64/" + base64.RawURLEncoding.EncodeToString(key) }

// Request is one request to a gateway.
type Request struct {
	Method string
	Path   string // escaped, with the leading slash
	Query  url.Values
	Header http.Header
	Body   []byte // nil: none

	halveTimeout bool // the gateway gets half of the time, so that its refusal leaves time for the next one
}

func (r *Request) forOneKey() bool { return strings.HasPrefix(r.Path, KeyPath(nil)) }

// unsafeToRepeat reports whether the request must not be sent twice. That is so if it may change something and has no idempotency
// key, by which gateways recognize a repeat.
func (r *Request) unsafeToRepeat() bool {
	return r.isMutation() && r.Header.Get(idempotencyKeyHeader) == ""
}

// isMutation reports whether the request may change something.
func (r *Request) isMutation() bool {
	return r.Method != http.MethodGet && r.Method != http.MethodHead && r.Path != api.WatchKeysPath && !r.isDryRun()
}

// isDryRun reports whether the request asks for a plan. That changes nothing, but can keep the leader busy for seconds.
func (r *Request) isDryRun() bool { return r.Query.Get("dry_run") == "true" }

// Do sends r to the gateways in order until one serves it. If a gateway may have applied r, Do tries the next
// one only if r may be sent twice. Do returns responses with status 2xx or 304, and the caller must close their
// bodies. Everything else is an error: *Problem, ErrUnreachable, or ErrOutcomeUnknown for a mutation whose answer was
// lost.
func (c *Client) Do(ctx context.Context, r Request) (*http.Response, error) {
	began := time.Now()
	failure := &noResponseError{kind: ErrUnreachable}
	var refusal *Problem // the first one, or the first with an unknown outcome
	attempts := c.newHedgedRequest(ctx, r)
	defer attempts.stop()
	for reply, ok := attempts.next(ctx); ok; reply, ok = attempts.next(ctx) {
		if reply.err != nil {
			c.skipGateway(reply.base)
			failure.add(&reply, r.isMutation())
			if ctx.Err() != nil || errors.Is(failure.kind, ErrOutcomeUnknown) && r.unsafeToRepeat() {
				break
			}
			continue
		}
		response, err := c.checkResponse(reply.response, r.isMutation())
		p, refused := errors.AsType[*Problem](err)
		if c.preference == nil || !refused || !p.retryableElsewhere(&r) {
			c.preferGateway(reply.base)
			return response, err
		}
		c.skipGateway(reply.base)
		if refusal == nil || refusal.Outcome != "unknown" && p.Outcome == "unknown" {
			refusal = p
		}
		if !hasTimeForRetry(ctx) {
			break
		}
	}
	if refusal != nil && !errors.Is(failure.kind, ErrOutcomeUnknown) {
		return nil, refusal
	}
	failure.elapsed = time.Since(began)
	if _, unknown := errors.AsType[x509.UnknownAuthorityError](errors.Join(failure.failures...)); unknown {
		failure.failures = append(failure.failures, errUnknownAuthority)
	}
	if !failure.connected && !timedOut(failure.failures) && ctx.Err() == nil {
		return nil, fmt.Errorf("%w: %w", ErrUnreachable, errors.Join(failure.failures...))
	}
	return nil, failure
}

// hasTimeForRetry reports whether another gateway could still answer before ctx ends.
func hasTimeForRetry(ctx context.Context) bool {
	return ctx.Err() == nil && timeLeft(ctx) > 2*timeoutMargin
}

// send sends r to one gateway. connected reports whether there was a connection, so that the gateway may have received
// r.
func (c *Client) send(ctx context.Context, base *url.URL, r Request) (response *http.Response, connected bool, err error) {
	target := base.Scheme + "://" + base.Host + base.EscapedPath() + r.Path
	if len(r.Query) > 0 {
		target += "?" + r.Query.Encode()
	}
	var body io.Reader
	if r.Body != nil {
		body = bytes.NewReader(r.Body)
	}
	var got atomic.Bool
	traced := httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		GotConn: func(httptrace.GotConnInfo) { got.Store(true) },
	})
	request, err := http.NewRequestWithContext(traced, r.Method, target, body)
	if err != nil {
		return nil, false, err
	}
	maps.Copy(request.Header, r.Header)
	c.authorize(request, base.User)
	if deadline, ok := progress.Deadline(ctx); ok {
		// The gateway gets less time than the caller has, so that its own answer arrives before the caller gives up.
		left := time.Until(deadline)
		if r.halveTimeout {
			left /= 2
		}
		wait := max(left-min(timeoutMargin, left/4), time.Millisecond)
		request.Header.Set("Request-Timeout", strconv.FormatFloat(wait.Seconds(), 'f', 3, 64))
	}
	if progress.IsJob(ctx) {
		request.Header.Set(progress.Header, "true")
		const socketBuffer = 16 << 10
		if len(r.Body) > socketBuffer { // net/http sends a wrapped body apart from its headers
			request.Body = progress.Body(ctx, request.Body)
		}
	}
	response, err = c.http.Do(request)
	if err == nil && response.StatusCode == http.StatusOK {
		response.Body = progress.Body(ctx, response.Body)
	}
	return response, got.Load(), err
}

// timeoutMargin is how much less time a gateway gets than the caller has. It is at most a quarter of the caller's time.
const timeoutMargin = 100 * time.Millisecond

func (c *Client) checkResponse(response *http.Response, changes bool) (*http.Response, error) {
	if s := response.StatusCode; s >= 200 && s < 300 || s == http.StatusNotModified {
		return response, nil
	}
	defer response.Body.Close()
	p := problemOf(response)
	c.explainToken(p, response.Request)
	if changes && p.Code == "" && p.Status >= http.StatusInternalServerError {
		p.Outcome = "unknown" // the error is from a proxy, which may have lost the gateway's answer
	}
	return nil, p
}

// JSON sends a GET for path and decodes the answer into out.
func (c *Client) JSON(ctx context.Context, path string, query url.Values, out any) error {
	response, err := c.Do(ctx, Request{
		Method: http.MethodGet, Path: path, Query: query, Header: http.Header{"Accept": {"application/json"}},
	})
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if kind, _, err := mime.ParseMediaType(response.Header.Get("Content-Type")); err != nil || kind != "application/json" {
		return fmt.Errorf("%s answered %q and not JSON: is it a Kring gateway?", response.Request.URL, response.Header.Get("Content-Type"))
	}
	return decode(response, out)
}

// Get is Client.JSON into a new document.
func Get[T any](ctx context.Context, c *Client, path string, query url.Values) (*T, error) {
	v := new(T)
	return v, c.JSON(ctx, path, query, v)
}

func decode(response *http.Response, out any) error {
	if err := json.NewDecoder(io.LimitReader(response.Body, maxResponseBytes)).Decode(out); err != nil {
		return fmt.Errorf("answer of %s: %w", response.Request.URL, err)
	}
	return nil
}
