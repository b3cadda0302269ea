package coordinator

import (
	"context"
	"slices"
	"strings"

	"github.com/kringdb/kring/coordinator/state"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

func (s server) SetPrimaryZones(ctx context.Context, req *kringv1.SetPrimaryZonesRequest) (*kringv1.SetPrimaryZonesResponse, error) {
	return runOperatorChange(ctx, s.Coordinator, "SetPrimaryZones", req, s.setPrimaryZones, peerClient.SetPrimaryZones)
}

// setPrimaryZones decides in which zones primaries should be. The planner then moves them. It runs only on the leader.
func (c *Coordinator) setPrimaryZones(ctx context.Context, req *kringv1.SetPrimaryZonesRequest) (*kringv1.SetPrimaryZonesResponse, error) {
	if err := c.checkCanPropose(); err != nil {
		return nil, err
	}
	t := c.mapFeed.table()
	if err := checkZonesExist(t, req.GetZones()); err != nil {
		return nil, err
	}
	if _, err := c.proposeIdempotent("set_primary_zones", state.SetPrimaryZones(req.GetZones())); err != nil {
		return nil, err
	}
	if err := c.heartbeats.awaitTablePropagation(ctx, c.mapFeed.table); err != nil {
		return nil, err
	}
	return &kringv1.SetPrimaryZonesResponse{TableVersion: c.mapFeed.table().Version}, nil
}

// checkZonesExist refuses a zone without a node, which is most likely a typing error.
func checkZonesExist(t *ring.Table, zones []string) error {
	var known []string
	for i := range t.Members {
		if zone, _ := ring.SplitZone(t.Members[i].Zone); zone != "" && !slices.Contains(known, zone) {
			known = append(known, zone)
		}
	}
	for _, zone := range zones {
		switch {
		case len(known) == 0:
			return kverr.New(kverr.Conflict, "no node has a zone: start the nodes with --zone, or run 'kring zone NODE ZONE'")
		case !slices.Contains(known, zone):
			return kverr.Newf(kverr.NotFound, "no node is in the zone %q; the zones are %s", zone, strings.Join(known, ", "))
		}
	}
	return nil
}
