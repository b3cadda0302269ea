package rest

import (
	"context"
	"encoding/base64"
	"net/url"
	"unicode/utf8"

	"github.com/kringdb/kring/gateway/api"
)

// KeyQuery returns the query parameter for key: key for valid UTF-8, or else key_base64.
func KeyQuery(key []byte) url.Values {
	if utf8.Valid(key) {
		return url.Values{"key": {string(key)}}
	}
	return url.Values{"key_base64": {Base64(key)}}
}

// Cluster returns the state of the cluster. If a gateway reaches no coordinator, Cluster asks the next one.
func (c *Client) Cluster(ctx context.Context) (*api.Cluster, error) {
	v := &api.Cluster{}
	err := c.JSON(ctx, api.ClusterPath, nil, v)
	for n := 1; err == nil && !v.CoordinatorsReachable && c.preference != nil && n < len(c.baseURLs) && hasTimeForRetry(ctx); n++ {
		c.skipGateway(c.gatewayOrder(ctx)[0])
		other := &api.Cluster{}
		if c.JSON(ctx, api.ClusterPath, nil, other) == nil && other.CoordinatorsReachable {
			v = other
		}
	}
	return v, err
}

// Members returns the coordinators, nodes and gateways of the cluster.
func (c *Client) Members(ctx context.Context) (*api.Members, error) {
	return Get[api.Members](ctx, c, api.MembersPath, nil)
}

// Busy returns the busiest keys and partitions.
func (c *Client) Busy(ctx context.Context) (*api.Busy, error) {
	return Get[api.Busy](ctx, c, api.BusyPath, nil)
}

// Base64 writes bytes as the parameters that end in _base64 take them.
func Base64(b []byte) string { return base64.RawURLEncoding.EncodeToString(b) }

// FromBase64 reads what Base64 writes.
func FromBase64(s string) ([]byte, error) { return base64.RawURLEncoding.DecodeString(s) }
