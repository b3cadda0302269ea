package core

import (
	"fmt"
	"strings"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/client"
	"github.com/kringdb/kring/ring/concern"
)

// detourConcerns returns one concern for the nodes that cannot be reached, and one for those that another node relays.
func detourConcerns(detours []client.Detour) (out []*kringv1.Concern) {
	var cut, relayed []string
	for _, d := range detours {
		if d.Via == "" {
			cut = append(cut, string(d.Node))
		} else {
			relayed = append(relayed, string(d.Node)+" only through "+string(d.Via))
		}
	}
	if len(cut) > 0 {
		const remedy = "check that each node runs, and then the network" // the map does not say whether a draining node is down
		out = append(out, concern.New(concern.GatewayPath, remedy, "cannot reach %s, and no node relays the requests", strings.Join(cut, ", ")))
	}
	if len(relayed) > 0 {
		out = append(out, concern.New(concern.Detour, "check the network between them", "reaches %s", strings.Join(relayed, ", ")))
	}
	return out
}

// checkNodesReachable returns an error if this gateway reaches none of the nodes that are up. Then other gateways probably serve
// better. If only some nodes cannot be reached, the gateway stays ready: no other gateway may be better.
func checkNodesReachable(t *ring.Table, detours []client.Detour) error {
	up, unreachable := 0, 0
	for i := range t.Members {
		if t.Members[i].State != ring.MemberDown {
			up++
		}
	}
	for _, d := range detours {
		if d.Via == "" {
			unreachable++
		}
	}
	if up > 0 && unreachable >= up {
		return fmt.Errorf("this gateway reaches none of the %d nodes that are up", up)
	}
	return nil
}
