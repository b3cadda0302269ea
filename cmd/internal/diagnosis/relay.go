package diagnosis

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"google.golang.org/grpc"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/proto/codec"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

// The paths of a Relay. Only `kring debug` uses them, so they are not part of the REST API.
const (
	membersPath = "/debug/members"
	reportPath  = "/debug/report" // ?member=node/n1&profile=5s
)

// relayTimeout limits the wait for a member, in addition to the duration of its CPU profile.
const relayTimeout = 30 * time.Second

// Member is a process of the cluster.
type Member struct {
	Role    string `json:"role"`
	ID      string `json:"id"`
	Address string `json:"address,omitempty"` // the gRPC address; gateways have none
}

func (m Member) String() string { return m.Role + "/" + m.ID }

// Relay serves the reports of members at a gateway. The gateway admits only administrators. In a secure cluster, each
// member checks their token again.
type Relay struct {
	Self        Member
	Source      *Source            // describes Self
	Members     func() []Member    // asks gossip, which works without a leading coordinator
	Table       func() *ring.Table // may return nil
	DialOptions []grpc.DialOption
}

// RegisterRoutes adds the paths of the relay to mux.
func (r *Relay) RegisterRoutes(mux *http.ServeMux) {
	mux.HandleFunc("GET "+membersPath, func(w http.ResponseWriter, _ *http.Request) { writeJSON(w, http.StatusOK, r.Members()) })
	mux.HandleFunc("GET "+reportPath, r.serveReport)
}

func (r *Relay) serveReport(w http.ResponseWriter, req *http.Request) {
	profile, err := time.ParseDuration(req.URL.Query().Get("profile"))
	if err != nil || profile < 0 || profile > MaxProfileDuration {
		writeJSON(w, http.StatusBadRequest, api.Problem{Code: "bad_request", Detail: fmt.Sprintf("profile: write a duration from 0s to %s", MaxProfileDuration)})
		return
	}
	ctx, cancel := context.WithTimeout(req.Context(), profile+relayTimeout)
	defer cancel()
	report, err := r.fetchReport(ctx, req.URL.Query().Get("member"), &kringv1.GetDiagnosisRequest{ProfileMillis: uint32(profile.Milliseconds())})
	if err != nil {
		writeJSON(w, http.StatusServiceUnavailable, api.Problem{Code: "unavailable", Detail: err.Error()})
		return
	}
	writeJSON(w, http.StatusOK, report)
}

// fetchReport asks the member with this name. The caller cannot choose an address.
func (r *Relay) fetchReport(ctx context.Context, name string, req *kringv1.GetDiagnosisRequest) (*Report, error) {
	if name == r.Self.String() {
		return r.Source.GetDiagnosis(ctx, req)
	}
	members, table := r.Members(), r.Table()
	if table != nil { // the problem may be that gossip does not work
		for _, m := range table.Members {
			members = append(members, Member{Role: "node", ID: string(m.Node), Address: m.Address})
		}
	}
	i := slices.IndexFunc(members, func(m Member) bool { return m.String() == name && m.Address != "" })
	if i < 0 {
		return nil, fmt.Errorf("%s knows no address of this member", r.Self)
	}
	conn, err := grpc.NewClient("passthrough:///"+members[i].Address, append(codec.DialOptions(), r.DialOptions...)...)
	if err != nil {
		return nil, err
	}
	report, err := kringv1.NewDiagnosisServiceClient(conn).GetDiagnosis(ctx, req)
	return report, errors.Join(kverr.FromGRPC(err), conn.Close())
}

func writeJSON(w http.ResponseWriter, status int, v any) {
	w.Header().Set("Content-Type", "application/json")
	if p, ok := v.(api.Problem); ok {
		w.Header().Set("Content-Type", "application/problem+json")
		p.Status, p.Title = status, http.StatusText(status)
		v = p
	}
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(v) // after an error, this client can no longer receive a response
}
