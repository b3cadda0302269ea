package member

import (
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/concern"
)

// coordinatorLowDiskBytes is the free space below which a coordinator warns. Its log grows in files of several MiB.
const coordinatorLowDiskBytes = 64 << 20

// identityConcerns returns the concerns of the member's identity, if it has one.
func (c *CommonConfig) identityConcerns() []*kringv1.Concern {
	if c.Security.File == nil {
		return nil
	}
	out := c.Security.File.Concerns(time.Now())
	if c.Security.AcceptPlain {
		out = append(out, concern.New(concern.PlainConnections,
			"once all members have an identity, restart them with --accept-insecure in place of --insecure, and "+
				"then with neither",
			"has an identity, but also accepts connections without one"))
	}
	return out
}

// concerns returns the concerns of a node's identity, zone, stop and replaced data directories.
func (n *nodeRunner) concerns() []*kringv1.Concern {
	out := append(n.config.identityConcerns(), n.member.stopWait.concerns()...)
	if err := n.config.ZoneError; err != nil {
		out = append(out, concern.New(concern.ZoneUnknown, "let it list EndpointSlices at the Kubernetes API, and restart it",
			"does not know its zone: %v", err))
	}
	if usage, err := vfs.Default.GetDiskUsage(n.config.Data); err == nil && n.config.FS == nil {
		out = append(out, quarantineConcerns(n.config.Data, usage.AvailBytes)...)
	}
	return out
}

// gatewayConcerns returns the concerns of a gateway's certificates and zone.
func (m *Member) gatewayConcerns(c *CommonConfig, b *backend) concern.Source {
	return func() (out []*kringv1.Concern) {
		if m.grpcAddr == "" { // otherwise the node in this process reports the identity
			out = c.identityConcerns()
		}
		if m.webCerts != nil {
			out = append(out, m.webCerts.Concerns(time.Now())...)
		}
		if opened := b.client.Load(); opened != nil {
			out = append(out, zoneConcerns(opened.Stats().Zone, opened.Table())...)
		}
		return out
	}
}

// zoneConcerns returns a concern if no node is in a gateway's zone. All its reads then leave the zone.
func zoneConcerns(own string, t *ring.Table) []*kringv1.Concern {
	hasIt := func(m ring.Member) bool { zone, _ := ring.SplitZone(m.Zone); return zone == own }
	if own == "" || slices.ContainsFunc(t.Members, hasIt) {
		return nil
	}
	return []*kringv1.Concern{concern.New(concern.ZoneUnknown, "give it a --zone that 'kring members' shows, or add a node in its zone",
		"is in the zone %q, which has no node: all its reads go to the primaries", own)}
}

// concerns returns the concerns of a coordinator's identity and disk. Raft reports a disk that does not answer.
func (c *CoordinatorConfig) concerns() []*kringv1.Concern {
	out := c.identityConcerns()
	if usage, err := vfs.Default.GetDiskUsage(c.Data); err == nil && usage.AvailBytes < coordinatorLowDiskBytes {
		out = append(out, concern.New(concern.DiskLow, "free space on its disk", "has %d MiB of disk space left", usage.AvailBytes>>20))
	}
	return out
}
