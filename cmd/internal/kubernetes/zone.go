package kubernetes

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"time"

	"github.com/kringdb/kring/internal/backoff"
)

// zonePollInterval is the pause between two requests. Kubernetes lists a pod about a second after its start.
const zonePollInterval = 300 * time.Millisecond

// Zone returns the label topology.kubernetes.io/zone of a machine; empty if it has none. A pod of the service must run on
// that machine. Zone repeats the request until it succeeds or ctx ends.
//
// Zone reads the label from the service's EndpointSlices. Reading the Node would need a right in the whole Kubernetes
// cluster, which the owner of a namespace cannot grant.
func (a *API) Zone(ctx context.Context, service, machine string) (string, error) {
	path := "/apis/discovery.k8s.io/v1/namespaces/" + a.namespace + "/endpointslices?" +
		url.Values{"labelSelector": {"kubernetes.io/service-name=" + service}}.Encode()
	var failed error
	for {
		answer, err := a.call(ctx, http.MethodGet, path, nil)
		zone := ""
		if err == nil {
			zone, err = zoneIn(answer, machine)
		}
		if err == nil {
			return zone, nil
		}
		if failed == nil || ctx.Err() == nil { // the end of ctx explains less than an earlier answer
			failed = fmt.Errorf("endpoints of the service %s: %w", service, err)
		}
		if !backoff.Sleep(ctx, zonePollInterval) {
			return "", failed
		}
	}
}

// zoneIn returns the zone of an endpoint on the machine, from a list of EndpointSlices.
func zoneIn(list []byte, machine string) (string, error) {
	var slices struct {
		Items []struct {
			Endpoints []struct {
				NodeName string `json:"nodeName"`
				Zone     string `json:"zone"`
			} `json:"endpoints"`
		} `json:"items"`
	}
	if err := json.Unmarshal(list, &slices); err != nil {
		return "", err
	}
	for _, slice := range slices.Items {
		for _, e := range slice.Endpoints {
			if e.NodeName == machine {
				return e.Zone, nil
			}
		}
	}
	return "", fmt.Errorf("none is on the machine %s", machine)
}
