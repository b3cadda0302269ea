package breakage

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/kringdb/kring/bench/faults"
	"github.com/kringdb/kring/cmd/internal/chaos"
	"github.com/kringdb/kring/cmd/internal/local"
	"github.com/kringdb/kring/cmd/internal/netns"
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
func (i Degradation) AffectsLinks() bool { return i.PacketDelay > 0 || i.PacketLoss > 0 }

// ImpairLinks degrades the links between a host and others. The zero Degradation restores them.
func (i Degradation) ImpairLinks(links *netns.Network, id string, others []string) error {
	var failures []error
	for _, other := range others {
		if other != id {
			failures = append(failures, links.Impair(id, other, i.PacketDelay, i.PacketLoss), links.Impair(other, id, i.PacketDelay, i.PacketLoss))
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
func (w Degrader) Possible(k faults.Kind) error {
	switch i := Degradations[k]; {
	case i.SyncDelay > 0 && w.FaultFiles == nil:
		return errors.New("the nodes were not built with faults")
	case i.AffectsLinks() && w.Links == nil:
		return errors.New("the members have no network of their own")
	}
	return nil
}

// Infect implements faults.Illnesses.
func (w Degrader) Infect(id string, k faults.Kind) error {
	i := Degradations[k]
	switch {
	case i.SyncDelay > 0:
		return w.FaultFiles.writeFaultFile(id, faultdir.SyncSlow, i.SyncDelay.String())
	case i.AffectsLinks():
		return i.ImpairLinks(w.Links, id, w.memberIDs())
	}
	p, err := w.process(id)
	if err == nil {
		p.Stutter(i.PauseDuration, i.PausePeriod)
	}
	return err
}

// Heal ends a degradation, and leaves the return of the node to the coordinators.
func (w Degrader) Heal(id string, k faults.Kind) error {
	switch i := Degradations[k]; {
	case i.SyncDelay > 0:
		return removeIfExists(filepath.Join(w.FaultFiles.MemberDir(id), faultdir.SyncSlow))
	case i.AffectsLinks():
		return Degradation{}.ImpairLinks(w.Links, id, w.memberIDs())
	}
	p, err := w.process(id)
	if err != nil {
		return err
	}
	return p.EndStutter()
}

// Cure implements faults.Illnesses. The coordinators would wait twice as long after each degradation of a node, and
// soon for minutes.
func (w Degrader) Cure(ctx context.Context, id string, k faults.Kind) error {
	if err := w.Heal(id, k); err != nil {
		return err
	}
	_, err := w.Cluster.REST().Sideline(ctx, id, false)
	return err
}

// Sidelined implements faults.Illnesses.
func (w Degrader) Sidelined(ctx context.Context, id string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, chaos.RequestTimeout)
	defer cancel()
	var all api.Sidelined
	err := w.Cluster.REST().JSON(ctx, api.SidelinedPath, nil, &all)
	for _, s := range all.Nodes {
		if s.Node == id {
			return s.Reason, err
		}
	}
	return "", err
}

func (w Degrader) process(id string) (*local.Process, error) {
	p, ok := w.Cluster.Local().Handle(id).(*local.Process)
	if !ok {
		return nil, fmt.Errorf("%s is no process of its own", id)
	}
	return p, nil
}

func (w Degrader) memberIDs() (ids []string) {
	for _, m := range w.Cluster.Local().Topology().Members {
		ids = append(ids, m.ID)
	}
	return ids
}
