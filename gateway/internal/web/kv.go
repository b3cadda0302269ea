package web

import (
	"context"
	"net/http"
	"time"

	"github.com/kringdb/kring/gateway/internal/web/exchange"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client"
)

var (
	headerValueSandbox = []string{"sandbox"}
	headerValueBytes   = []string{"bytes"}
)

// getKey serves GET of a key.
func (srv *Server) getKey(x *exchange.Exchange, r *http.Request) error {
	v, done, err := srv.readKey(x, r, srv.store.Get)
	if done || err != nil {
		return err
	}
	if lines := r.Header["Range"]; len(lines) == 1 {
		return sendRange(x, r, &v, lines[0])
	}
	x.Answer(http.StatusOK, v.Value)
	return nil
}

// headKey serves HEAD of a key. The answer is that of GET, without the value. Ranges are for GET only.
func (srv *Server) headKey(x *exchange.Exchange, r *http.Request) error {
	v, done, err := srv.readKey(x, r, srv.store.Head)
	if done || err != nil {
		return err
	}
	x.SetIntHeader("Content-Length", int64(v.Size))
	x.WriteHeader(http.StatusOK)
	return nil
}

type readCall func(ctx context.Context, key []byte, options ...client.Option) (client.Value, error)

// readKey does everything for GET and HEAD except the body. done means that the answer, a 304, has been sent.
func (srv *Server) readKey(x *exchange.Exchange, r *http.Request, call readCall) (v client.Value, done bool, err error) {
	key, err := keyFromPath(r.URL)
	if err != nil {
		return v, false, err
	}
	q, err := exchange.ParseQuery(r.URL.RawQuery, "timeout", "consistency", "wait")
	if err != nil {
		return v, false, err
	}
	if c, ok := q.Lookup("consistency"); ok && c != "linearizable" {
		return v, false, kverr.Newf(kverr.BadRequest, "consistency=%s is not yet supported: linearizable is", c)
	}
	conditions, err := exchange.ParseConditions(r.Header)
	if err != nil {
		return v, false, err
	}
	timeout, err := x.Timeout(q)
	if err != nil {
		return v, false, err
	}
	wait, waits := q.Lookup("wait")
	if waits {
		if err := srv.awaitChange(x, r, key, &conditions, wait); err != nil {
			return v, false, err
		}
	}
	x.Key = key
	v, err = exchange.AdmitAndRead(x, timeout, 1, func(ctx context.Context) (client.Value, int, error) {
		v, err := call(ctx, key)
		x.ClusterLatency = time.Since(x.Started)
		return v, len(v.Value), err
	})
	x.SetServedBy(&v.Result)
	if waits && kverr.CodeOf(err) == kverr.NotFound {
		x.SetETag(absentVersion)
	}
	if err != nil {
		return v, false, err
	}
	status := conditions.ForRead(v.Version)
	if status == http.StatusPreconditionFailed {
		return v, false, &kverr.Error{Code: kverr.PreconditionFailed, Version: v.Version}
	}
	// A cache replaces its stored headers with those of a 304, so that needs all that change without a new version.
	x.SetETag(v.Version)
	x.NoCache()
	if v.TTL > 0 {
		x.SetSecondsHeader("Kring-Ttl", v.TTL)
	}
	if status == http.StatusNotModified {
		x.WriteHeader(status)
		return v, true, nil
	}
	header := x.Header()
	header["Content-Security-Policy"] = headerValueSandbox
	header["Accept-Ranges"] = headerValueBytes
	setAttributes(header, &v.Attributes)
	return v, false, nil
}
