package member

import (
	"context"
	"encoding/json"
	"net"
	"net/http"
	"net/http/httputil"
)

// devProxy passes requests on to the socket of the kring dev that has started this gateway.
func devProxy(socket string) http.Handler {
	return &httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) {
			r.Out.URL.Scheme, r.Out.URL.Host = "http", "kring"
			r.Out.Header = http.Header{} // kring dev needs no token: the gateway has checked it
			r.Out.Body, r.Out.ContentLength = nil, 0
		},
		Transport: &http.Transport{
			DisableKeepAlives: true, // so that a gateway that has ended leaves nothing open
			DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
				return (&net.Dialer{}).DialContext(ctx, "unix", socket)
			},
		},
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, err error) {
			w.Header().Set("Content-Type", "application/json")
			w.WriteHeader(http.StatusBadGateway)
			// A write error is ignored: this client can no longer receive a response.
			_ = json.NewEncoder(w).Encode(map[string]string{"detail": "kring dev does not answer: " + err.Error()})
		},
	}
}
