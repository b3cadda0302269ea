package web

import (
	"context"
	"net/http"
	"strconv"
	"time"

	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/client"
)

var (
	valuesNoCache = []string{"no-cache"}
	valuesSandbox = []string{"sandbox"}
	valuesBytes   = []string{"bytes"}
)

// getKey serves GET of a key.
func (srv *Server) getKey(x *exchange, r *http.Request) error {
	v, done, err := srv.read(x, r, srv.keys.Get)
	if done || err != nil {
		return err
	}
	if lines := r.Header["Range"]; len(lines) == 1 {
		return x.sendRange(r, &v, lines[0])
	}
	x.appendLength(uint64(len(v.Value)))
	x.WriteHeader(http.StatusOK)
	x.send(v.Value)
	return nil
}

// headKey serves HEAD of a key. The answer is that of GET, without the value. Ranges are for GET only.
func (srv *Server) headKey(x *exchange, r *http.Request) error {
	v, done, err := srv.read(x, r, srv.keys.Head)
	if done || err != nil {
		return err
	}
	x.appendLength(v.Size)
	x.WriteHeader(http.StatusOK)
	return nil
}

type readCall func(ctx context.Context, key []byte, options ...client.Option) (client.Value, error)

// read does everything for GET and HEAD except the body. done means that the answer, a 304, has been sent.
func (srv *Server) read(x *exchange, r *http.Request, call readCall) (v client.Value, done bool, err error) {
	key, err := keyFromPath(r.URL)
	if err != nil {
		return v, false, err
	}
	q, err := parseQuery(r.URL.RawQuery, "timeout", "consistency", "wait")
	if err != nil {
		return v, false, err
	}
	if c, ok := q.get("consistency"); ok && c != "linearizable" {
		return v, false, kverr.Newf(kverr.BadRequest, "consistency=%s is not yet supported: linearizable is", c)
	}
	conditions, err := parseConditions(r.Header)
	if err != nil {
		return v, false, err
	}
	timeout, err := srv.timeoutOf(r, &q)
	if err != nil {
		return v, false, err
	}
	wait, waits := q.get("wait")
	if waits {
		if err := srv.awaitChange(x, r, key, &conditions, wait); err != nil {
			return v, false, err
		}
	}
	err = x.fetch(timeout, 1, r.Method == http.MethodGet, func(ctx context.Context) (size int, err error) {
		v, err = call(ctx, key)
		x.node = time.Since(x.started)
		return len(v.Value), err
	}, func() { v = client.Value{} })
	x.appendOrigin(&v.Result)
	if waits && kverr.CodeOf(err) == kverr.NotFound {
		x.appendETag(absentVersion)
	}
	if err != nil {
		return v, false, err
	}
	switch conditions.forRead(v.Version) {
	case http.StatusPreconditionFailed:
		return v, false, &kverr.Error{Code: kverr.PreconditionFailed, Version: v.Version}
	case http.StatusNotModified:
		x.Header()["Cache-Control"] = valuesNoCache
		x.appendETag(v.Version)
		x.WriteHeader(http.StatusNotModified)
		return v, true, nil
	}
	x.appendETag(v.Version)
	header := x.Header()
	header["Cache-Control"] = valuesNoCache
	header["Content-Security-Policy"] = valuesSandbox
	header["Accept-Ranges"] = valuesBytes
	setAttributes(header, &v.Attributes)
	if v.TTL > 0 {
		x.text = strconv.AppendInt(x.text, secondsLeft(v.TTL), 10)
		x.field("Kring-Ttl")
	}
	return v, false, nil
}

// secondsLeft rounds up, so that a value that still exists has at least one second left.
func secondsLeft(ttl time.Duration) int64 { return int64((ttl + time.Second - 1) / time.Second) }

// appendETag adds the version as a strong entity tag.
func (x *exchange) appendETag(version uint64) {
	x.text = append(x.text, '"')
	x.text = strconv.AppendUint(x.text, version, 10)
	x.text = append(x.text, '"')
	if x.conn != nil {
		x.field("ETag") // scripts search for the spelling of RFC 9110
	} else {
		x.field("Etag") // Header().Get of a mounted handler finds only the canonical name
	}
}

func (x *exchange) appendLength(n uint64) {
	x.text = strconv.AppendUint(x.text, n, 10)
	x.field("Content-Length")
}

// appendOrigin adds the node and the epoch that served the key, if a node answered. Errors from nodes have both too.
func (x *exchange) appendOrigin(r *client.Result) {
	if r.Replayed {
		x.Header()["Idempotency-Replayed"] = valuesTrue
	}
	if r.Epoch != 0 {
		x.text = appendEpoch(x.text, r.Epoch)
		x.field("Kring-Epoch")
	}
	if r.Node != "" {
		x.text = append(x.text, r.Node...)
		x.field("Kring-Node")
	}
}

// appendEpoch appends the same text as Epoch.String, at a lower cost.
func appendEpoch(b []byte, e ring.Epoch) []byte {
	if restores := e.Restores(); restores != 0 {
		b = strconv.AppendUint(b, uint64(restores), 10)
		b = append(b, '.')
	}
	return strconv.AppendUint(b, e.Number(), 10)
}
