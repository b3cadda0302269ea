package admin

import (
	"net"
	"net/http"
	"net/http/pprof" //nolint:gosec // it also registers at http.DefaultServeMux, which no part of Kring serves
	"net/netip"
)

// RegisterProfiles adds the handlers of net/http/pprof. A profile costs CPU time, and shows paths and flags.
// Unless remote is set, only this machine may read them.
func RegisterProfiles(mux *http.ServeMux, remote bool) {
	for path, handler := range map[string]http.HandlerFunc{
		"": pprof.Index, "cmdline": pprof.Cmdline, "profile": pprof.Profile, "symbol": pprof.Symbol, "trace": pprof.Trace,
	} {
		mux.HandleFunc("GET /debug/pprof/"+path, func(w http.ResponseWriter, r *http.Request) {
			if !remote && !isLocalRequest(r) {
				writeText(w, http.StatusForbidden, "only this machine may read profiles: start the member with --pprof to allow others\n")
				return
			}
			handler(w, r)
		})
	}
}

// isLocalRequest reports whether a process on this machine sent r. A page in a browser may reach loopback under a name of its own,
// so the Host must be localhost or an IP address.
func isLocalRequest(r *http.Request) bool {
	from, err := netip.ParseAddrPort(r.RemoteAddr)
	if err != nil || !from.Addr().Unmap().IsLoopback() {
		return false
	}
	host := r.Host
	if h, _, err := net.SplitHostPort(host); err == nil {
		host = h
	}
	_, err = netip.ParseAddr(host)
	return err == nil || host == "localhost"
}
