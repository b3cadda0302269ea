package bench

import (
	"context"
	"net/http"

	"github.com/valyala/fasthttp"
)

// Request is a request to the REST interface for which Target has no method. Send keeps no part of it.
type Request struct {
	Method string // http.MethodGet and so on
	Key    []byte
	Path   string      // replaces the path of Key; escaped, with the leading slash
	Query  string      // encoded, without the "?"; may be empty
	Header [][2]string // names and values
	Body   []byte
}

// Answer is the answer of a gateway. Epoch and Node are empty, and Version is 0, if the gateway did not send them.
type Answer struct {
	Status  int
	Version uint64
	// Epoch is the configuration epoch under which Node has answered. That is the primary, or a follower for a near read.
	Epoch, Node string
	Body        []byte // memory of the caller
}

// Send sends one request, exactly once. If the gateway refuses the request, Answer still holds the status and the
// headers. Errors are those of Target.
func (t *REST) Send(ctx context.Context, r Request) (Answer, error) {
	var a Answer
	kind := OpGet
	if r.Method != http.MethodGet && r.Method != http.MethodHead {
		kind = OpPut
	}
	err := t.roundTrip(ctx, kind.Mutates(), func(c *pooledConn) {
		if r.Path == "" {
			c.uri = appendPath(append(c.uri[:0], kvPath...), r.Key)
		} else {
			c.uri = append(c.uri[:0], r.Path...)
		}
		if r.Query != "" {
			c.uri = append(append(c.uri, '?'), r.Query...)
		}
		c.request.Header.SetRequestURIBytes(c.uri)
		c.request.Header.SetMethod(r.Method)
		for _, h := range r.Header {
			c.request.Header.Set(h[0], h[1])
		}
		c.request.SetBodyRaw(r.Body)
	}, func(response *fasthttp.Response) error {
		a = Answer{
			Status: response.StatusCode(), Version: versionOf(response),
			Epoch: string(response.Header.Peek("Kring-Epoch")), Node: string(response.Header.Peek("Kring-Node")),
		}
		if a.Status/100 != 2 {
			return responseError(response, kind)
		}
		a.Body = append([]byte{}, response.Body()...)
		return nil
	})
	return a, err
}
