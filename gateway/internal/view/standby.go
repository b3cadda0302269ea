package view

import (
	"time"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/role"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

func viewStandby(n *kringv1.StandbyNote) *api.Standby {
	if n == nil {
		return nil
	}
	p := n.GetProgress()
	v := &api.Standby{Source: p.GetSource(), Target: p.GetTarget(), Reported: timeOf(n.GetNotedUnixMillis())}
	if p.GetApplied() != nil && !n.GetLost() {
		v.Moment, v.SourceReadOnly = timeOf(n.GetCurrentUnixMillis()), role.StillReadOnly(p, time.Now())
	}
	if load := p.GetLoad(); load != nil {
		v.Loaded = new(float64(load.GetDone()) / float64(max(load.GetPartitions(), 1)))
	}
	return v
}
