package bench

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/kringdb/kring/internal/redact"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
)

// ClusterEvent is something that happened in a cluster, such as the failure of a node.
type ClusterEvent struct {
	Time  time.Time `json:"time"` // measured by the clock of the coordinators
	Text  string    `json:"text"`
	Type  string    `json:"type,omitempty"`  // as in the REST API; failovers and the steps of a rebalance need one
	Node  string    `json:"node,omitempty"`  // empty unless the event is about one node
	Count int       `json:"count,omitempty"` // number of affected partitions
}

// ClusterEvents is the answer of an EventSource.
type ClusterEvents struct {
	Events []ClusterEvent `json:"events"`
	Newest uint64         `json:"newest_id"` // the next call continues after it
	Lost   bool           `json:"lost"`      // the cluster no longer stores some events before the first
}

// EventSource returns the events of a cluster.
type EventSource interface {
	// Events returns the stored events with IDs above after. It does not wait for new ones.
	Events(ctx context.Context, after uint64) (ClusterEvents, error)
}

const (
	eventsPollInterval = 250 * time.Millisecond
	eventsTimeout      = 3 * time.Second // bounds the requests that delay the start and the end of a run
	maxEventsAttempts  = 3               // all attempts share eventsTimeout; the next gateway may answer
	maxEvents          = 2000            // limit for the cluster's events in one run
)

// eventPoller copies the events of a cluster to the timeline of a run.
type eventPoller struct {
	source EventSource

	lastEventID      uint64
	lastEventIDKnown bool      // if set, all events after lastEventID belong to the run
	lastPollAt       time.Time // start of the last request that was answered
	recordedEvents   int
	eventsLost       bool
	lastErr          error

	clockOffset time.Duration // added to the coordinators' times, so that each event falls between two requests
	changes     changeLog

	movesInProgress bool // copies may be moving
	lastMovesPollAt time.Time
}

// skipEarlierEvents finds the newest event before the run.
func (p *eventPoller) skipEarlierEvents(ctx context.Context) {
	p.movesInProgress, p.changes.outdated = true, true
	p.pollWithRetries(ctx, nil)
	// An operation that has ended is not the run's, whatever the clock of the coordinators says.
	for id, c := range p.changes.operations {
		if !c.end.IsZero() {
			p.changes.operations[id] = clusterChange{end: time.Unix(0, 0)}
		}
	}
	if !p.lastEventIDKnown {
		p.lastPollAt = time.Now()
	}
}

// startPolling records events until stop is called. stop records the last ones, even if ctx has ended.
func (p *eventPoller) startPolling(ctx context.Context, to *Recorder) (stop func()) {
	polling, cancel := context.WithCancel(ctx)
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		ticker := time.NewTicker(eventsPollInterval)
		defer ticker.Stop()
		for !isPermanentError(polling, p.lastErr) {
			select {
			case <-ticker.C:
				p.poll(polling, to)
				p.pollMoveProgress(polling, to)
			case <-polling.Done():
				return
			}
		}
	}()
	return func() {
		cancel()
		<-ended
		p.changes.lastMembersPollAt = time.Time{}
		p.pollWithRetries(context.WithoutCancel(ctx), to)
	}
}

func (p *eventPoller) pollWithRetries(ctx context.Context, to *Recorder) {
	ctx, cancel := context.WithTimeout(ctx, eventsTimeout)
	defer cancel()
	p.lastErr = retry(ctx, maxEventsAttempts, func() error {
		p.poll(ctx, to)
		return p.lastErr
	})
}

// poll makes one request. If to is nil, it records nothing.
func (p *eventPoller) poll(ctx context.Context, to *Recorder) {
	asked := time.Now()
	answer, err := p.source.Events(ctx, p.lastEventID)
	p.lastErr = err
	if err != nil {
		return
	}
	knownFailovers := len(p.changes.failovers)
	for _, e := range answer.Events {
		switch {
		case to == nil, !p.lastEventIDKnown && e.Time.Before(p.lastPollAt):
		case e.Type == eventTypeMoves || e.Type == eventTypeHandover:
			p.movesInProgress = true
			to.updateMoveProgress(func(s *Second) { s.Moved += max(e.Count, 1) })
		case p.recordedEvents == maxEvents:
			p.eventsLost, p.changes.outdated = true, true
		default:
			p.record(e, to)
		}
	}
	p.eventsLost = p.eventsLost || p.lastEventIDKnown && answer.Lost
	p.lastEventID, p.lastEventIDKnown, p.lastPollAt = max(p.lastEventID, answer.Newest), true, asked
	p.changes.outdated = p.changes.outdated || answer.Lost
	p.pollMembers(ctx)
	p.changes.dateFailovers(p.changes.failovers[knownFailovers:])
	p.pollOperations(ctx)
}

// record puts an event on the timeline.
func (p *eventPoller) record(e ClusterEvent, to *Recorder) {
	// The event happened between the last request and now. That bounds the error if the clocks differ.
	at := p.lastPollAt.Add(min(max(e.Time.Add(p.clockOffset).Sub(p.lastPollAt), 0), time.Since(p.lastPollAt)))
	to.recordEvent(at, redact.KeyNames(e.Text)) // a warning may name a key of an application
	p.recordedEvents++
	p.clockOffset, p.changes.outdated = at.Sub(e.Time), true
	if e.Type == kindFailover {
		failover := clusterChange{kind: kindFailover, state: stateDone, begin: at, end: at}
		if e.Node != "" {
			failover.nodes = []string{e.Node}
		}
		p.changes.failovers = append(p.changes.failovers, failover)
	}
}

const operationsRefused = "this run may not read operations; give it a valid token with --token-file"

// notes returns what is missing from the timeline and the changes. Their absence must not pass for a quiet cluster.
func (p *eventPoller) notes() []string {
	switch {
	case isRefusal(p.lastErr):
		return []string{"the cluster's events and changes are not recorded: " + operationsRefused}
	case !p.lastEventIDKnown:
		return []string{fmt.Sprintf("the cluster's events and changes are not recorded: %v", p.lastErr)}
	case p.lastErr != nil:
		return []string{fmt.Sprintf("the cluster's last events and changes may be missing: %v", p.lastErr)}
	case isRefusal(p.changes.lastErr):
		return []string{"joins and removals are not recorded: " + operationsRefused}
	case p.changes.lastErr != nil:
		return []string{fmt.Sprintf("joins and removals may be missing, or shown as not done: %v", p.changes.lastErr)}
	case p.changes.membersErr != nil:
		return []string{fmt.Sprintf("restarts and failures of members may be missing: %v", p.changes.membersErr)}
	case p.eventsLost:
		return []string{"some of the cluster's events are missing, because there were too many"}
	}
	return nil
}

// Events implements EventSource.
func (t *REST) Events(ctx context.Context, after uint64) (ClusterEvents, error) {
	var events ClusterEvents
	if err := t.getJSON(ctx, "/v1/cluster/events", "after="+strconv.FormatUint(after, 10), &events); err != nil {
		return ClusterEvents{}, err
	}
	return events, nil
}

// Events implements EventSource.
func (t *Client) Events(ctx context.Context, after uint64) (ClusterEvents, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var events ClusterEvents
	complete := false
	request := &kringv1.WatchEventsRequest{AfterId: after, All: after == 0}
	err := t.client.Coordinators().WatchEvents(ctx, request, func(r *kringv1.WatchEventsResponse) error {
		events.Newest, events.Lost = r.GetNewestId(), events.Lost || r.GetLost()
		for _, e := range r.GetEvents() {
			events.Events = append(events.Events, ClusterEvent{
				Time: time.UnixMilli(e.GetUnixMillis()), Text: e.GetText(), Count: int(e.GetCount()),
				Type: restName(e.GetType(), "TYPE_"), Node: e.GetNodeId(),
			})
		}
		complete = !r.GetMore()
		if complete {
			return context.Canceled // ends the stream
		}
		return nil
	})
	if !complete {
		return ClusterEvents{}, kverr.As(err)
	}
	return events, nil
}
