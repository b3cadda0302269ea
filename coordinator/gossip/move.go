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
	nameEvery   = 5 * time.Second // interval between lookups of the advertised name
	moveTimeout = time.Second     // for telling the others that the old address is out of use
)

// keepPort replaces port 0 in the settings with the port that was chosen, for move.
func (c *Config) keepPort(address string) {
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

// followName looks the advertised name up regularly until ctx ends, and announces its new address. Name servers may
// return the address of the last run for half a minute after a restart. It returns an error if this process cannot gossip
// any more.
func (g *Gossip) followName(ctx context.Context) error {
	if _, err := netip.ParseAddrPort(g.config.AdvertiseAddr); err == nil || g.config.AdvertiseAddr == "" {
		<-ctx.Done()
		return nil
	}
	return backoff.Every(ctx, nameEvery, g.checkName)
}

// checkName looks the advertised name up once. If that fails, the announced address stays.
func (g *Gossip) checkName(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, nameEvery)
	defer cancel()
	found, err := g.config.lookup(ctx, g.config.AdvertiseAddr)
	if err != nil {
		g.logger.Debug("gossip: advertise address not resolved", "address", g.config.AdvertiseAddr, "error", err)
		return nil
	}
	if slices.Contains(found, g.Addr()) {
		return nil
	}
	next, err := choose(found, netip.MustParseAddrPort(g.config.BindAddr).Addr())
	if err != nil {
		g.logger.Warn("gossip: the advertised name has no usable address", "address", g.config.AdvertiseAddr, "error", err)
		return nil
	}
	g.logger.Info("gossip: the advertised name has another address", "name", g.config.AdvertiseAddr, "old", g.Addr(), "new", next)
	return g.move(next)
}

// move announces this process at another address. memberlist refuses a new address for a live process, so the process
// leaves and joins again with a new boot ID, as after a restart.
func (g *Gossip) move(next netip.AddrPort) error {
	if err := g.reopen(next); err != nil {
		return err
	}
	for _, address := range g.otherAddresses() {
		if _, err := g.list.Load().Join([]string{address}); err == nil {
			break // it sends all members
		}
	}
	g.view.keepOnly(g.list.Load().Members())
	return nil
}

// otherAddresses returns the gossip addresses of some live members.
func (g *Gossip) otherAddresses() []string {
	var all []string
	for _, m := range g.Members() {
		if m.Alive && !m.Leaving && m.BootID != g.BootID() && len(all) < maxRemembered {
			all = append(all, m.Address)
		}
	}
	return all
}

func (g *Gossip) reopen(next netip.AddrPort) error {
	var boot [8]byte
	if _, err := rand.Read(boot[:]); err != nil {
		return fmt.Errorf("gossip: boot id: %w", err)
	}
	defer g.takeTurn()()
	if g.closed.Load() {
		return nil
	}
	old := g.list.Load()
	if err := old.Leave(moveTimeout); err != nil { // the others find out automatically, a second later
		g.logger.Debug("gossip: leaving the old address", "error", err)
	}
	if err := old.Shutdown(); err != nil {
		return fmt.Errorf("gossip: close the old address: %w", err)
	}
	g.events.end()
	meta := proto.CloneOf(g.meta)
	meta.BootId = binary.BigEndian.Uint64(boot[:])
	meta.StartedUnixMillis++ // the newer of the two
	encoded, err := encodeMeta(meta)
	if err != nil {
		return err
	}
	g.meta = meta
	g.view.setMeta(encoded)
	if err := g.open(next); err != nil {
		return errors.Join(err, g.shutDown())
	}
	return nil
}

// listEvents passes the events of one memberlist on to the view. After end, it drops them: a state exchange of the old
// list may still be running, and would bring members back that the new list does not know.
type listEvents struct {
	view  *view
	mu    sync.Mutex
	ended bool
}

func (e *listEvents) end() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.ended = true
}

func (e *listEvents) pass(n *memberlist.Node, to func(*memberlist.Node)) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if !e.ended {
		to(n)
	}
}

// NotifyJoin implements memberlist.EventDelegate, as NotifyUpdate and NotifyLeave do.
func (e *listEvents) NotifyJoin(n *memberlist.Node)   { e.pass(n, e.view.NotifyJoin) }
func (e *listEvents) NotifyUpdate(n *memberlist.Node) { e.pass(n, e.view.NotifyUpdate) }
func (e *listEvents) NotifyLeave(n *memberlist.Node)  { e.pass(n, e.view.NotifyLeave) }

// keepOnly marks the live members that are not in alive as dead. After move, memberlist does not report their end.
func (v *view) keepOnly(alive []*memberlist.Node) {
	v.mu.Lock()
	defer v.mu.Unlock()
	for name, m := range v.boots {
		if m.Alive && !slices.ContainsFunc(alive, func(n *memberlist.Node) bool { return n.Name == name }) {
			m.Alive, m.Since = false, time.Now()
			v.boots[name] = m
		}
	}
	v.notify()
}
