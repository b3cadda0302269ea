package bench

import (
	"context"
	"fmt"
	"net/url"
	"strings"

	"github.com/valyala/fasthttp"

	"github.com/kringdb/kring/internal/redact"
	"github.com/kringdb/kring/proto/kverr"
)

// keyPlaceholder in a URL stands for the key.
const keyPlaceholder = "{key}"

// URL is a read-only Target that sends GET requests to one URL of any server, with the same HTTP driver as REST. The
// key replaces {key} in the path. Without {key}, every key uses the same URL.
type URL struct {
	raw                  string
	uriPrefix, uriSuffix string
	hasKeyPlaceholder    bool
	pool                 *connPool
}

// NewURL returns a URL for raw, which must be "http://HOST:PORT/path". 0 connections means 64.
func NewURL(raw string, connections int) (*URL, error) {
	u, err := url.Parse(strings.ReplaceAll(raw, keyPlaceholder, "KRING-KEY"))
	if err != nil || u.Scheme != "http" || u.Hostname() == "" {
		return nil, fmt.Errorf("URL %q: write http://HOST:PORT/path", redact.InvalidAddress(raw))
	}
	if connections < 0 {
		return nil, fmt.Errorf("%d connections: give 1 or more", connections)
	}
	t := &URL{raw: raw}
	if u.User != nil {
		t.raw = redact.Address(raw)
	}
	uri := strings.ReplaceAll(u.RequestURI(), "KRING-KEY", keyPlaceholder)
	t.uriPrefix, t.uriSuffix, t.hasKeyPlaceholder = strings.Cut(uri, keyPlaceholder)
	t.pool = newConnPool(&url.URL{Scheme: u.Scheme, Host: u.Host}, RESTConfig{
		Connections: orDefault(connections, defaultConnections), Timeout: defaultRESTTimeout, MaxValueBytes: defaultMaxBody,
	})
	return t, nil
}

// Describe implements Target.
func (u *URL) Describe() Description { return Description{Name: "url", Endpoints: []string{u.raw}} }

// Get implements Target.
func (u *URL) Get(ctx context.Context, key, buffer []byte) (read Read, err error) {
	err = u.pool.roundTrip(ctx, false, func(c *pooledConn) {
		c.uri = append(c.uri[:0], u.uriPrefix...)
		if u.hasKeyPlaceholder {
			c.uri = append(appendPath(c.uri, key), u.uriSuffix...)
		}
		c.request.Header.SetRequestURIBytes(c.uri)
	}, func(r *fasthttp.Response) error {
		if r.StatusCode()/100 != 2 {
			return responseError(r, OpGet)
		}
		read = Read{Value: append(buffer[:0], r.Body()...), Version: versionOf(r)}
		return nil
	})
	return read, err
}

var errReadOnly = kverr.New(kverr.BadRequest, "a URL target only reads")

// Put implements Target. It always fails.
func (u *URL) Put(context.Context, []byte, []byte) (uint64, error) { return 0, errReadOnly }

// Delete implements Target. It always fails.
func (u *URL) Delete(context.Context, []byte) (uint64, error) { return 0, errReadOnly }

// CompareAndSwap implements Target. It always fails.
func (u *URL) CompareAndSwap(context.Context, []byte, []byte, uint64) (uint64, error) {
	return 0, errReadOnly
}

// Close implements Target.
func (u *URL) Close() error {
	u.pool.close()
	return nil
}
