package gossip

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"
	"google.golang.org/protobuf/proto"

	"github.com/kringdb/kring/internal/backoff"
)

const (
	advertiseLookupInterval = 5 * time.Second
	readvertiseLeaveTimeout = time.Second // limits the announcement that the old address is out of use
)

// pinBoundPort replaces port 0 in the settings with the port that was chosen, for readvertise.
func (c *Config) pinBoundPort(address string) {
	_, chosen, err := net.SplitHostPort(address)
	if err != nil {
		return // it came from memberlist
	}
	for _, setting := range []*string{&c.BindAddr, &c.AdvertiseAddr} {
		if host, port, err := net.SplitHostPort(*setting); err == nil && port == "0" {
			*setting = net.JoinHostPort(host, chosen)
		}
	}
}

// watchAdvertisedName looks the advertised name up regularly until ctx ends, and announces its new address. Name servers may
// return the address of the last run for half a minute after a restart. It returns an error if this process cannot gossip
// any more.
func (g *Gossip) watchAdvertisedName(ctx context.Context) error {
	if _, err := netip.ParseAddrPort(g.config.AdvertiseAddr); err == nil || g.config.AdvertiseAddr == "" {
		<-ctx.Done()
		return nil
	}
	return backoff.Every(ctx, advertiseLookupInterval, g.checkAdvertisedName)
}

// checkAdvertisedName looks the advertised name up once. If that fails, the announced address stays.
func (g *Gossip) checkAdvertisedName(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, advertiseLookupInterval)
	defer cancel()
	found, err := g.config.lookup(ctx, g.config.AdvertiseAddr)
	if err != nil {
		g.logger.Debug("gossip: advertise address not resolved", "address", g.config.AdvertiseAddr, "error", err)
		return nil
	}
	if slices.Contains(found, g.Addr()) {
		return nil
	}
	next, err := chooseAdvertiseAddress(found, netip.MustParseAddrPort(g.config.BindAddr).Addr())
	if err != nil {
		g.logger.Warn("gossip: the advertised name has no usable address", "address", g.config.AdvertiseAddr, "error", err)
		return nil
	}
	g.logger.Info("gossip: the advertised name has another address", "name", g.config.AdvertiseAddr, "old", g.Addr(), "new", next)
	return g.readvertise(next)
}

// readvertise announces this process at another address. memberlist refuses a new address for a live process, so the process
// leaves and joins again with a new boot ID, as after a restart.
func (g *Gossip) readvertise(next netip.AddrPort) error {
	if err := g.restartMemberlist(next); err != nil {
		return err
	}
	for _, address := range g.otherAddresses() {
		if _, err := g.list.Load().Join([]string{address}); err == nil {
			break // it sends all members
		}
	}
	g.view.markDeadExcept(g.list.Load().Members())
	return nil
}

// otherAddresses returns the gossip addresses of some live members.
func (g *Gossip) otherAddresses() []string {
	var all []string
	for _, m := range g.Members() {
		if m.Alive && !m.Leaving && m.BootID != g.BootID() && len(all) < maxSavedAddresses {
			all = append(all, m.Address)
		}
	}
	return all
}

func (g *Gossip) restartMemberlist(next netip.AddrPort) error {
	var boot [8]byte
	if _, err := rand.Read(boot[:]); err != nil {
		return fmt.Errorf("gossip: boot id: %w", err)
	}
	defer g.lockAnnouncements()()
	if g.closed.Load() {
		return nil
	}
	old := g.list.Load()
	if err := old.Leave(readvertiseLeaveTimeout); err != nil { // the others find out automatically, a second later
		g.logger.Debug("gossip: leaving the old address", "error", err)
	}
	if err := old.Shutdown(); err != nil {
		return fmt.Errorf("gossip: close the old address: %w", err)
	}
	g.events.stop()
	meta := proto.CloneOf(g.meta)
	meta.BootId = binary.BigEndian.Uint64(boot[:])
	meta.StartedUnixMillis++ // the newer of the two
	encoded, err := encodeMeta(meta)
	if err != nil {
		return err
	}
	g.meta = meta
	g.view.setMeta(encoded)
	if err := g.startMemberlist(next); err != nil {
		return errors.Join(err, g.shutDown())
	}
	return nil
}

// eventForwarder passes the events of one memberlist on to the view. After stop, it drops them: a state exchange of
// the old list may still be running, and would bring members back that the new list does not know.
type eventForwarder struct {
	view    *view
	mu      sync.Mutex
	stopped bool
}

func (e *eventForwarder) stop() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.stopped = true
}

func (e *eventForwarder) forward(n *memberlist.Node, to func(*memberlist.Node)) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if !e.stopped {
		to(n)
	}
}

// NotifyJoin implements memberlist.EventDelegate, as NotifyUpdate and NotifyLeave do.
func (e *eventForwarder) NotifyJoin(n *memberlist.Node)   { e.forward(n, e.view.NotifyJoin) }
func (e *eventForwarder) NotifyUpdate(n *memberlist.Node) { e.forward(n, e.view.NotifyUpdate) }
func (e *eventForwarder) NotifyLeave(n *memberlist.Node)  { e.forward(n, e.view.NotifyLeave) }

// markDeadExcept marks the live members that are not in alive as dead. After readvertise, memberlist does not report
// their end.
func (v *view) markDeadExcept(alive []*memberlist.Node) {
	v.mu.Lock()
	defer v.mu.Unlock()
	for name, m := range v.instances {
		if m.Alive && !slices.ContainsFunc(alive, func(n *memberlist.Node) bool { return n.Name == name }) {
			m.Alive, m.Since = false, time.Now()
			v.instances[name] = m
		}
	}
	v.notifySubscribers()
}
