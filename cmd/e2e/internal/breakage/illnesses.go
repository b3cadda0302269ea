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

// Illness describes a host that is ill, but not dead. One group of its fields is set.
type Illness struct {
	Sync            time.Duration // added to each sync
	Stopped, Period time.Duration // the process stands still for the first part of each period
	Delay           time.Duration // of each packet, in each direction
	Loss            float64       // fraction of the packets, in each direction
}

// Illnesses has the illness of each kind of fault.
var Illnesses = map[faults.Kind]Illness{
	"slow-disk":   {Sync: 100 * time.Millisecond},
	"throttled":   {Stopped: 80 * time.Millisecond, Period: 100 * time.Millisecond},
	"pauses":      {Stopped: 500 * time.Millisecond, Period: 2 * time.Second},
	"long-pauses": {Stopped: 2 * time.Second, Period: 7 * time.Second},
	"slow-link":   {Delay: 50 * time.Millisecond},
	"lossy-link":  {Loss: 0.05},
}

// OfLinks reports whether the illness needs a network of namespaces.
func (i Illness) OfLinks() bool { return i.Delay > 0 || i.Loss > 0 }

// Impair gives the links between a host and others the illness. The zero Illness restores them.
func (i Illness) Impair(links *netns.Network, id string, others []string) error {
	var failures []error
	for _, other := range others {
		if other != id {
			failures = append(failures, links.Impair(id, other, i.Delay, i.Loss), links.Impair(other, id, i.Delay, i.Loss))
		}
	}
	return errors.Join(failures...)
}

// Ward implements faults.Illnesses.
type Ward struct {
	Cluster *chaos.Cluster
	Syncs   *Syncs         // nil: the members were not built with faults
	Links   *netns.Network // nil: the members share the machine's network
}

var _ faults.Illnesses = Ward{}

// Possible implements faults.Illnesses.
func (w Ward) Possible(k faults.Kind) error {
	switch i := Illnesses[k]; {
	case i.Sync > 0 && w.Syncs == nil:
		return errors.New("the nodes were not built with faults")
	case i.OfLinks() && w.Links == nil:
		return errors.New("the members have no network of their own")
	}
	return nil
}

// Infect implements faults.Illnesses.
func (w Ward) Infect(id string, k faults.Kind) error {
	i := Illnesses[k]
	switch {
	case i.Sync > 0:
		return w.Syncs.place(id, faultdir.SyncSlow, i.Sync.String())
	case i.OfLinks():
		return i.Impair(w.Links, id, w.everybody())
	}
	p, err := w.process(id)
	if err == nil {
		p.Stutter(i.Stopped, i.Period)
	}
	return err
}

// Heal ends an illness, and leaves the return of the node to the coordinators.
func (w Ward) Heal(id string, k faults.Kind) error {
	switch i := Illnesses[k]; {
	case i.Sync > 0:
		return remove(filepath.Join(w.Syncs.Of(id), faultdir.SyncSlow))
	case i.OfLinks():
		return Illness{}.Impair(w.Links, id, w.everybody())
	}
	p, err := w.process(id)
	if err != nil {
		return err
	}
	return p.EndStutter()
}

// Cure implements faults.Illnesses. The coordinators would wait twice as long after each illness of a node, and soon for minutes.
func (w Ward) Cure(ctx context.Context, id string, k faults.Kind) error {
	if err := w.Heal(id, k); err != nil {
		return err
	}
	_, err := w.Cluster.REST().Sideline(ctx, id, false)
	return err
}

// Sidelined implements faults.Illnesses.
func (w Ward) Sidelined(ctx context.Context, id string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, chaos.AskTimeout)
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

func (w Ward) process(id string) (*local.Process, error) {
	p, ok := w.Cluster.Local().Handle(id).(*local.Process)
	if !ok {
		return nil, fmt.Errorf("%s is no process of its own", id)
	}
	return p, nil
}

func (w Ward) everybody() (ids []string) {
	for _, m := range w.Cluster.Local().Topology().Members {
		ids = append(ids, m.ID)
	}
	return ids
}
