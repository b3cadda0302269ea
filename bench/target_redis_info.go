package bench

import (
	"cmp"
	"context"
	"net"
	"strings"

	"github.com/kringdb/kring/proto/kverr"
)

// info returns the fields of the section "server" of INFO.
func (t *redisTarget) info(ctx context.Context, p *connPool) (map[string]string, error) {
	r, err := t.doAt(ctx, p, false, nil, []byte("INFO"), []byte("server"))
	fields := map[string]string{}
	for line := range strings.Lines(string(r.text)) {
		if name, value, ok := strings.Cut(strings.TrimSpace(line), ":"); ok {
			fields[name] = value
		}
	}
	return fields, err
}

// probeInfo is the probe of Redis's port. Other servers than Kring are ready whenever they answer.
func (t *redisTarget) probeInfo(ctx context.Context, p *connPool) readiness {
	switch fields, err := t.info(ctx, p); {
	case err != nil, fields["kring_state"] == "not_ready":
		return notReady
	case fields["kring_state"] == "stopping":
		return stopping
	}
	return ready
}

// Events implements EventSource. Redis's protocol has no events, so they come from the HTTP ports of the same
// gateways. It is not safe for concurrent use.
func (t *redisTarget) Events(ctx context.Context, after uint64) (ClusterEvents, error) {
	if t.rest == nil {
		var err error
		if t.rest, err = t.openHTTPPorts(ctx); err != nil {
			return ClusterEvents{}, err
		}
	}
	return t.rest.Events(ctx, after)
}

// openHTTPPorts returns the HTTP ports that INFO names. They get the token as Redis's port does: at the same host, and
// with TLS if that has it.
func (t *redisTarget) openHTTPPorts(ctx context.Context) (*REST, error) {
	config, cluster := t.config, ""
	config.Addresses, config.Connections = nil, 1
	var failure error
	for _, p := range t.pools {
		fields, err := t.info(ctx, p.gateway.probeConn)
		host, _, splitErr := net.SplitHostPort(p.address)
		failure = cmp.Or(failure, err, splitErr)
		if port := fields["kring_http_port"]; port != "" && splitErr == nil {
			scheme := "http://"
			if p.tlsConfig != nil {
				scheme = "https://"
			}
			config.Addresses = append(config.Addresses, scheme+net.JoinHostPort(host, port))
			cluster = fields["kring_cluster_id"]
		}
	}
	const remedy = "name the coordinators with --coordinators"
	if len(config.Addresses) == 0 {
		return nil, cmp.Or(failure, error(kverr.New(kverr.BadRequest, "this server names no HTTP port: "+remedy)))
	}
	rest, err := NewREST(config)
	if err != nil {
		return nil, kverr.New(kverr.BadRequest, err.Error())
	}
	var status struct {
		ID string `json:"cluster_id"`
	}
	switch err = rest.getJSON(ctx, "/v1/cluster", "", &status); {
	case isRefusal(err):
	case err != nil:
		err = kverr.Newf(kverr.CodeOf(err), "the gateway's HTTP port does not answer (%v): %s", err, remedy)
	case status.ID != cluster: // a container's ports may have other numbers on its host
		err = kverr.New(kverr.BadRequest, "another cluster answers at the gateway's HTTP port: "+remedy)
	default:
		return rest, nil
	}
	rest.close()
	return nil, err
}

// The poller calls these methods only after Events has succeeded.

func (t *redisTarget) movesLeft(ctx context.Context) (int, error) {
	if t.rest == nil {
		return 0, nil
	}
	return t.rest.movesLeft(ctx)
}

func (t *redisTarget) operations(ctx context.Context) ([]clusterOperation, error) {
	return t.rest.operations(ctx)
}

func (t *redisTarget) members(ctx context.Context) ([]memberState, error) { return t.rest.members(ctx) }
