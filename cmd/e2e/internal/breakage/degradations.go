package breakage

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/kringdb/kring/bench/faults"
	"github.com/kringdb/kring/cmd/e2e/internal/netns"
	"github.com/kringdb/kring/cmd/internal/chaos"
	"github.com/kringdb/kring/cmd/internal/local"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/faultdir"
)

// Degradation describes a host that is degraded, but not dead. One group of its fields is set.
type Degradation struct {
	SyncDelay                  time.Duration // added to each sync
	PauseDuration, PausePeriod time.Duration // the process stands still for the first part of each period
	PacketDelay                time.Duration // added to each packet, in each direction
	PacketLoss                 float64       // fraction of the packets, in each direction
}

// Degradations has the degradation of each kind of fault.
var Degradations = map[faults.Kind]Degradation{
	"slow-disk":   {SyncDelay: 100 * time.Millisecond},
	"throttled":   {PauseDuration: 80 * time.Millisecond, PausePeriod: 100 * time.Millisecond},
	"pauses":      {PauseDuration: 500 * time.Millisecond, PausePeriod: 2 * time.Second},
	"long-pauses": {PauseDuration: 2 * time.Second, PausePeriod: 7 * time.Second},
	"slow-link":   {PacketDelay: 50 * time.Millisecond},
	"lossy-link":  {PacketLoss: 0.05},
}

// AffectsLinks reports whether the degradation needs a network of namespaces.
func (d Degradation) AffectsLinks() bool { return d.PacketDelay > 0 || d.PacketLoss > 0 }

// ImpairLinks degrades the links between a host and others. The zero Degradation restores them.
func (d Degradation) ImpairLinks(links *netns.Network, id string, others []string) error {
	var failures []error
	for _, other := range others {
		if other != id {
			failures = append(failures, links.Impair(id, other, d.PacketDelay, d.PacketLoss), links.Impair(other, id, d.PacketDelay, d.PacketLoss))
		}
	}
	return errors.Join(failures...)
}

// Degrader implements faults.Illnesses.
type Degrader struct {
	Cluster    *chaos.Cluster
	FaultFiles *FaultFiles    // nil: the members were not built with faults
	Links      *netns.Network // nil: the members share the machine's network
}

var _ faults.Illnesses = Degrader{}

// Possible implements faults.Illnesses.
func (d Degrader) Possible(k faults.Kind) error {
	switch i := Degradations[k]; {
	case i.SyncDelay > 0 && d.FaultFiles == nil:
		return errors.New("the nodes were not built with faults")
	case i.AffectsLinks() && d.Links == nil:
		return errors.New("the members have no network of their own")
	}
	return nil
}

// Infect implements faults.Illnesses.
func (d Degrader) Infect(id string, k faults.Kind) error {
	i := Degradations[k]
	switch {
	case i.SyncDelay > 0:
		return d.FaultFiles.writeFaultFile(id, faultdir.SyncSlow, i.SyncDelay.String())
	case i.AffectsLinks():
		return i.ImpairLinks(d.Links, id, d.memberIDs())
	}
	p, err := d.process(id)
	if err == nil {
		p.Stutter(i.PauseDuration, i.PausePeriod)
	}
	return err
}

// Heal ends a degradation, and leaves the return of the node to the coordinators.
func (d Degrader) Heal(id string, k faults.Kind) error {
	switch i := Degradations[k]; {
	case i.SyncDelay > 0:
		return removeIfExists(filepath.Join(d.FaultFiles.MemberDir(id), faultdir.SyncSlow))
	case i.AffectsLinks():
		return Degradation{}.ImpairLinks(d.Links, id, d.memberIDs())
	}
	p, err := d.process(id)
	if err != nil {
		return err
	}
	return p.EndStutter()
}

// Cure implements faults.Illnesses. The coordinators would wait twice as long after each degradation of a node, and
// soon for minutes.
func (d Degrader) Cure(ctx context.Context, id string, k faults.Kind) error {
	if err := d.Heal(id, k); err != nil {
		return err
	}
	_, err := d.Cluster.REST().Sideline(ctx, id, false)
	return err
}

// Sidelined implements faults.Illnesses.
func (d Degrader) Sidelined(ctx context.Context, id string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, chaos.RequestTimeout)
	defer cancel()
	var all api.Sidelined
	err := d.Cluster.REST().JSON(ctx, api.SidelinedPath, nil, &all)
	for _, s := range all.Nodes {
		if s.Node == id {
			return s.Reason, err
		}
	}
	return "", err
}

func (d Degrader) process(id string) (*local.Process, error) {
	p, ok := d.Cluster.Local().Handle(id).(*local.Process)
	if !ok {
		return nil, fmt.Errorf("%s is no process of its own", id)
	}
	return p, nil
}

func (d Degrader) memberIDs() (ids []string) {
	for _, m := range d.Cluster.Local().Topology().Members {
		ids = append(ids, m.ID)
	}
	return ids
}
