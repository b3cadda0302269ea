// Package top shows a running cluster on a terminal or in plain lines. It gets all data from the gateways.
//
// A Watcher sends the requests and keeps the answers. Snapshot is what it knows at one moment. View and Plain turn a
// Snapshot into text and use nothing else.
package top

import (
	"fmt"
	"slices"
	"time"

	"github.com/kringdb/kring/gateway/api"
)

// Part is the newest answer to one kind of request. If a later request fails, the answer stays.
type Part[T any] struct {
	Value     *T // nil: never answered
	FetchedAt time.Time
	Error     string // the error of the last request; empty: it succeeded, or there has been none
}

// Gateway is the state of one gateway.
type Gateway struct {
	Address      string
	Error        string    // why it does not serve; empty: no failure is known
	FailingSince time.Time // when Error began
}

// Event is one event, or the last of several small ones in a row. While copies move, there are several small events a
// second. Shown one by one, they would displace the important ones.
type Event struct {
	api.Event
	Count     int       // how many events this one stands for, including itself
	FirstTime time.Time // when the first of these happened
}

// appendEvent adds e to events. If e and the last event are both steps, it merges them.
func appendEvent(events []Event, e api.Event) []Event {
	one := Event{Event: e, Count: 1, FirstTime: e.Time}
	if n := len(events); n > 0 && e.IsStep() && events[n-1].IsStep() {
		one.Count, one.FirstTime = events[n-1].Count+1, events[n-1].FirstTime
		events[n-1] = one
		return events
	}
	return append(events, one)
}

// text describes the event.
func (e *Event) text(at func(time.Time) string) string {
	if e.Count < 2 {
		return sanitize(e.Text)
	}
	return fmt.Sprintf("%s; %d steps since %s", sanitize(e.Text), e.Count, at(e.FirstTime))
}

// Snapshot is everything that View and Plain show.
type Snapshot struct {
	Now            time.Time
	Gateways       []Gateway
	CurrentGateway int // index of the current gateway
	Cluster        Part[api.Cluster]
	Members        Part[api.Members]
	Rebalance      Part[api.Rebalance]
	Busy           Part[api.Busy]
	// Operations are sorted, newest first.
	Operations Part[api.Operations]
	// Events are the newest ones, sorted, newest last.
	Events      []Event
	EventsError string
}

// groupedOperations returns the operations, with one entry for nodes that join together.
func (s *Snapshot) groupedOperations() []api.Operation {
	if s.Operations.Value == nil {
		return nil
	}
	return s.Operations.Value.Changes()
}

// allGatewaysDown reports whether all gateways are known not to serve.
func (s *Snapshot) allGatewaysDown() bool {
	return !slices.ContainsFunc(s.Gateways, func(g Gateway) bool { return g.Error == "" })
}

// desiredCopiesByNode returns how many copies each node should have, as far as that is known.
func (s *Snapshot) desiredCopiesByNode() map[string]float64 {
	shares := map[string]float64{}
	if r := s.Rebalance.Value; r != nil {
		for i := range r.Nodes {
			shares[r.Nodes[i].Node] = r.Nodes[i].Share
		}
	}
	return shares
}
