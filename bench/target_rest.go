package bench

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/valyala/fasthttp"

	"github.com/kringdb/kring/internal/redact"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
)

// RESTConfig describes how to reach the gateways.
type RESTConfig struct {
	// Addresses are the base URLs of the gateways, "http://HOST:PORT" or with https. There must be at least one. Requests
	// use them in turn, except for those that have announced their stop.
	Addresses []string
	// Connections is the number of connections to each address, and so the maximum number of requests in progress
	// there. Default 64.
	Connections int
	// Timeout bounds one request, and separately its wait for a connection. The default of 10 s is longer than the gateway's
	// own timeout, so that the gateway can report the outcome.
	Timeout time.Duration
	// MaxValueBytes is the maximum size of an answer. Default 16 MiB + 64 KiB.
	MaxValueBytes int
	// LookupHost, if not nil, finds the IP addresses of a name. Each of them then counts as an address of its own.
	LookupHost func(ctx context.Context, host string) ([]string, error)
	// TLS is for https addresses; nil: the authorities of the system.
	TLS *tls.Config
	// Token is sent with each request over TLS or to this machine. Other requests carry the password in their address.
	Token string
}

const (
	defaultConnections = 64
	defaultRESTTimeout = 10 * time.Second
	defaultMaxBody     = 16<<20 + 64<<10
	kvPath             = "/v1/kv/"
)

// REST is the Target that sends HTTP requests to gateways. It uses valyala/fasthttp, which costs a generator half the
// CPU of net/http's client. REST manages a fixed number of connections itself. So a context can cut off a single call,
// and no request is ever repeated without the caller's knowledge.
type REST struct {
	config RESTConfig
	gatewaySet
}

// Config returns the configuration, with its defaults filled in.
func (t *REST) Config() RESTConfig { return t.config }

// NewREST returns a REST for c, or an error if c is not valid. It opens each connection at its first use.
func NewREST(c RESTConfig) (*REST, error) {
	if c.Connections == 0 {
		c.Connections = defaultConnections
	}
	if c.Timeout == 0 {
		c.Timeout = defaultRESTTimeout
	}
	if c.MaxValueBytes == 0 {
		c.MaxValueBytes = defaultMaxBody
	}
	if len(c.Addresses) == 0 {
		return nil, errors.New("no address: give at least one gateway, like http://127.0.0.1:8080")
	}
	if c.Connections < 0 || c.Timeout < 0 || c.MaxValueBytes < 0 {
		return nil, errors.New("connections, timeout and value size must be positive")
	}
	t := &REST{config: c, gatewaySet: gatewaySet{probe: probeHTTP}}
	for _, a := range c.Addresses {
		u, err := url.Parse(a)
		if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Hostname() == "" || u.RawQuery != "" {
			return nil, fmt.Errorf("address %q: write http://HOST:PORT, or with a path http://HOST:PORT/PATH",
				redact.InvalidAddress(a))
		}
		t.add(u, c)
	}
	return t, nil
}

// Describe implements Target.
func (t *REST) Describe() Description {
	return Description{Name: "rest", Endpoints: redact.Addresses(t.config.Addresses)}
}

// Close implements Target.
func (t *REST) Close() error {
	t.close()
	return nil
}

// Get implements Target.
func (t *REST) Get(ctx context.Context, key, buffer []byte) (Read, error) {
	var read Read
	err := t.do(ctx, OpGet, key, nil, 0, func(r *fasthttp.Response) {
		read = Read{Value: append(buffer[:0], r.Body()...), Version: versionOf(r)}
	})
	return read, err
}

// Put implements Target.
func (t *REST) Put(ctx context.Context, key, value []byte) (version uint64, err error) {
	err = t.do(ctx, OpPut, key, value, 0, func(r *fasthttp.Response) { version = versionOf(r) })
	return version, err
}

func (t *REST) putWithTTL(ctx context.Context, key, value []byte, ttl time.Duration) (uint64, error) {
	query := "ttl=" + strconv.FormatInt(ttl.Milliseconds(), 10) + "ms"
	a, err := t.Send(ctx, Request{Method: http.MethodPut, Key: key, Query: query, Body: value})
	return a.Version, err
}

// Delete implements Target.
func (t *REST) Delete(ctx context.Context, key []byte) (version uint64, err error) {
	err = t.do(ctx, OpDelete, key, nil, 0, func(r *fasthttp.Response) { version = versionOf(r) })
	return version, err
}

// CompareAndSwap implements Target.
func (t *REST) CompareAndSwap(ctx context.Context, key, value []byte, version uint64) (newVersion uint64, err error) {
	err = t.do(ctx, OpCAS, key, value, version, func(r *fasthttp.Response) { newVersion = versionOf(r) })
	return newVersion, err
}

// Increment implements Incrementer.
func (t *REST) Increment(ctx context.Context, key []byte, delta int64) (number int64, version uint64, err error) {
	var bad error
	err = t.do(ctx, OpIncr, key, strconv.AppendInt(nil, delta, 10), 0, func(r *fasthttp.Response) {
		number, bad = strconv.ParseInt(string(r.Body()), 10, 64)
		version = versionOf(r)
	})
	if err == nil && bad != nil {
		err = kverr.Newf(kverr.Corrupt, "the answer is not a number: %v", bad)
	}
	return number, version, err
}

// roundTrip is that of the next gateway.
func (t *REST) roundTrip(
	ctx context.Context, mutates bool, fill func(*pooledConn), read func(*fasthttp.Response) error,
) error {
	return t.send(func(p *connPool) error { return p.roundTrip(ctx, mutates, fill, read) })
}

// do sends one request. If it succeeds, do calls ok with the answer, which is valid only during that call.
func (t *REST) do(ctx context.Context, kind Kind, key, value []byte, version uint64, ok func(*fasthttp.Response)) error {
	return t.roundTrip(ctx, kind.Mutates(), func(c *pooledConn) {
		c.uri = appendPath(append(c.uri[:0], kvPath...), key)
		if kind == OpIncr {
			c.uri = append(append(c.uri, "?incr="...), value...)
		}
		c.request.Header.SetRequestURIBytes(c.uri)
		switch kind {
		case OpIncr:
			c.request.Header.SetMethod(fasthttp.MethodPost)
			return
		case OpGet:
			return
		case OpDelete:
			c.request.Header.SetMethod(fasthttp.MethodDelete)
			return
		case OpCAS:
			if version == 0 {
				c.request.Header.Set(fasthttp.HeaderIfNoneMatch, "*")
			} else {
				c.request.Header.Set(fasthttp.HeaderIfMatch, `"`+strconv.FormatUint(version, 10)+`"`)
			}
		}
		c.request.Header.SetMethod(fasthttp.MethodPut)
		c.request.SetBodyRaw(value)
	}, func(r *fasthttp.Response) error {
		if s := r.StatusCode(); s/100 != 2 {
			return responseError(r, kind)
		}
		ok(r)
		return nil
	})
}

// appendPath appends key, percent-encoded for a path. Slashes stay.
func appendPath(dst, key []byte) []byte {
	const hex = "0123456789ABCDEF"
	for _, b := range key {
		switch {
		case 'a' <= b && b <= 'z', 'A' <= b && b <= 'Z', '0' <= b && b <= '9', b == '-', b == '_', b == '~', b == '/', b == '.':
			dst = append(dst, b)
		default:
			dst = append(dst, '%', hex[b>>4], hex[b&15])
		}
	}
	return dst
}

// versionOf returns the version in the ETag of an answer, or 0 if there is none.
func versionOf(r *fasthttp.Response) uint64 {
	tag := r.Header.Peek(fasthttp.HeaderETag)
	if len(tag) < 2 || tag[0] != '"' || tag[len(tag)-1] != '"' {
		return 0
	}
	v, err := strconv.ParseUint(string(tag[1:len(tag)-1]), 10, 64)
	if err != nil {
		return 0
	}
	return v
}

var codeByName = func() map[string]kverr.Code {
	m := make(map[string]kverr.Code, len(kringv1.ErrorCode_name))
	for n := range kringv1.ErrorCode_name {
		if c := kverr.Code(n); c != kringv1.ErrorCode_ERROR_CODE_UNSPECIFIED {
			m[kverr.Name(c)] = c
		}
	}
	return m
}()

// codeByStatus maps the HTTP status of answers without an error code. They come from proxies and servers other than a
// gateway.
var codeByStatus = map[int]kverr.Code{
	fasthttp.StatusPreconditionFailed:    kverr.PreconditionFailed,
	fasthttp.StatusRequestEntityTooLarge: kverr.ValueTooLarge,
	fasthttp.StatusRequestURITooLong:     kverr.KeyTooLong,
	fasthttp.StatusTooManyRequests:       kverr.Busy,
	fasthttp.StatusServiceUnavailable:    kverr.Unavailable,
	fasthttp.StatusInsufficientStorage:   kverr.DiskFull,
}

// responseError returns the error that an answer describes.
func responseError(r *fasthttp.Response, kind Kind) error {
	var body struct {
		Code, Title, Detail string
		Outcome             kverr.Outcome
	}
	e := &kverr.Error{Version: versionOf(r)}
	status := r.StatusCode()
	if json.Unmarshal(r.Body(), &body) == nil {
		e.Code, e.Message = codeByName[body.Code], body.Detail
	}
	if e.Message == "" {
		e.Message = fmt.Sprintf("HTTP status %d %s", status, body.Title)
	}
	if e.Code == 0 {
		e.Code = codeByStatus[status]
	}
	switch {
	case e.Code != 0:
	case status/100 == 4 || status/100 == 3:
		// A gateway always sends a code, so a bare 404 says nothing about the key. Most likely the address is not a
		// gateway's.
		e.Code = kverr.BadRequest
	case kind.Mutates():
		e.Code = kverr.OutcomeUnknown
	case status == fasthttp.StatusGatewayTimeout:
		e.Code = kverr.Deadline
	default:
		e.Code = kverr.Internal
	}
	if kind.Mutates() && body.Outcome == kverr.Unknown && kverr.OutcomeOf(e.Code) != kverr.Unknown {
		e.Code = kverr.OutcomeUnknown // the gateway's outcome has priority over the code
	}
	if s, err := strconv.ParseUint(string(r.Header.Peek(fasthttp.HeaderRetryAfter)), 10, 16); err == nil {
		e.RetryAfter = time.Duration(s) * time.Second
	}
	return e
}
