package client

import (
	"time"

	"github.com/kringdb/kring/internal/admission"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// nodeState is what the frames of one stream have told about their node.
type nodeState struct {
	grant *admission.Grant // shared by the answers that came with it

	// The node's clock read at least clock at the time clockAt. A late frame does not set it back.
	clock   time.Duration
	clockAt time.Time
}

// maxClockDrift divides a time into the most that a node's clock may lose in it.
const maxClockDrift = 1000

func (s *nodeState) observe(m *kringv1.BatchResponse, now time.Time) {
	grant := admission.Grant{
		Horizon: time.Duration(m.HorizonMillis) * time.Millisecond, Drain: m.Drain,
		Roomy: m.WaitsForDisk || m.ClockMillis == 0,
	}
	if s.grant == nil || grant != *s.grant {
		s.grant = new(grant)
	}
	if s.clock != 0 {
		passed := now.Sub(s.clockAt)
		s.clock += passed - passed/maxClockDrift
	}
	s.clock, s.clockAt = max(s.clock, time.Duration(m.ClockMillis)*time.Millisecond), now
}

// clockMillis returns the node's clock; 0: it is not known.
func (s *nodeState) clockMillis(now time.Time) uint64 {
	if s.clock == 0 {
		return 0
	}
	return uint64((s.clock + now.Sub(s.clockAt)).Milliseconds())
}
