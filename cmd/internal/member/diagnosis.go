package member

import (
	"net/http"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/kringdb/kring/cmd/internal/admin"
	"github.com/kringdb/kring/cmd/internal/diagnosis"
	"github.com/kringdb/kring/cmd/internal/identity"
	"github.com/kringdb/kring/coordinator/gossip"
	"github.com/kringdb/kring/ring"
)

// diagnosisSource returns the description of this member for `kring debug`.
func (c *CommonConfig) diagnosisSource(registry *prometheus.Registry) *diagnosis.Source {
	return &diagnosis.Source{Process: c.Process, Metrics: registry}
}

// debugHandler returns what a gateway serves below /debug/: its own profiles, and the reports of all members.
func (m *Member) debugHandler(c *CommonConfig, registry *prometheus.Registry, table func() *ring.Table) http.Handler {
	relay := &diagnosis.Relay{
		Self: diagnosis.Member{Role: m.role.String(), ID: c.ID}, Source: c.diagnosisSource(registry), Table: table,
		DialOptions: c.Security.DialOptions(identity.Coordinator, identity.Node),
		Members: func() (members []diagnosis.Member) {
			for _, other := range m.gossip.Members() {
				if other.Alive || other.Role != gossip.RoleGateway { // a gateway that has ended is no member
					members = append(members, diagnosis.Member{Role: other.Role.String(), ID: other.ID, Address: other.GRPCAddress})
				}
			}
			return members
		},
	}
	mux := http.NewServeMux()
	relay.RegisterRoutes(mux)
	admin.RegisterProfiles(mux, c.AllowRemoteProfiles)
	return mux
}
