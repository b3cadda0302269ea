package bench

import (
	"context"
	"encoding/json"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
)

// stateSource is an EventSource that also knows the state of its cluster.
type stateSource interface {
	// movesLeft returns the number of copies that must still move.
	movesLeft(ctx context.Context) (int, error)
	// operations returns the open operations, and the newest of those that have ended.
	operations(ctx context.Context) ([]clusterOperation, error)
	members(ctx context.Context) ([]memberState, error)
}

// clusterOperation is an operation as the REST API has it. Its times are those of the coordinators.
type clusterOperation struct {
	ID      uint64    `json:"id"`
	Kind    string    `json:"kind"`
	State   string    `json:"state"`
	Node    string    `json:"node"`
	Nodes   []string  `json:"nodes"`
	Started time.Time `json:"started"`
	Ended   time.Time `json:"ended"` // zero while it is open
}

// changeLog has the changes that a run has seen. maxEvents bounds each of its lists.
type changeLog struct {
	operations map[uint64]clusterChange // by ID; nil until the first answer
	failovers  []clusterChange          // each ends with the coordinators' decision
	outdated   bool                     // an operation may have begun or ended since the last answer
	lastErr    error

	members           map[string]*memberLog // by role and ID
	lastMembersPollAt time.Time
	membersErr        error
}

func (l *changeLog) all() (changes []clusterChange) {
	for _, id := range slices.Sorted(maps.Keys(l.operations)) {
		changes = append(changes, l.operations[id])
	}
	return slices.Concat(changes, l.failovers, l.memberChanges())
}

// pollOperations reads the operations if an event may have changed them. It asks at no other time, because the leader
// computes their progress for each answer.
func (p *eventPoller) pollOperations(ctx context.Context) {
	source, ok := p.source.(stateSource)
	l := &p.changes
	if !ok || !l.outdated {
		return
	}
	listed, err := source.operations(ctx)
	l.lastErr, l.outdated = err, err != nil && !isRefusal(err)
	if err != nil {
		return
	}
	if l.operations == nil {
		l.operations = map[uint64]clusterChange{}
	}
	for _, op := range listed {
		known, isKnown := l.operations[op.ID]
		if known.end.IsZero() && (isKnown || len(l.operations) < maxEvents) {
			l.operations[op.ID] = p.changeOf(op)
		}
	}
}

// changeOf converts the times of an operation. None of them is in the future, even if the clocks differ.
func (p *eventPoller) changeOf(op clusterOperation) clusterChange {
	local := func(t time.Time) time.Time {
		now := time.Now()
		return now.Add(min(t.Add(p.clockOffset).Sub(now), 0))
	}
	c := clusterChange{kind: op.Kind, state: stateRunning, nodes: op.Nodes, begin: local(op.Started)}
	if len(c.nodes) == 0 && op.Node != "" {
		c.nodes = []string{op.Node}
	}
	if !op.Ended.IsZero() {
		c.state, c.end = op.State, local(op.Ended)
		c.begin = c.end.Add(-max(op.Ended.Sub(op.Started), 0))
	}
	return c
}

// dateFailovers moves the start of new failovers back to the last heartbeat of their node. Without an answer, only the
// operations that have waited show that start.
func (l *changeLog) dateFailovers(failovers []clusterChange) {
	for i := range failovers {
		for _, node := range failovers[i].nodes {
			if m := l.members[roleNode+node]; m != nil && m.lastSeenAt.Before(failovers[i].begin) {
				failovers[i].begin = m.lastSeenAt
			}
		}
	}
}

func isRefusal(err error) bool {
	code := kverr.CodeOf(err)
	return code == kverr.Unauthenticated || code == kverr.Forbidden
}

// getJSON decodes the answer to a GET of path.
func (t *REST) getJSON(ctx context.Context, path, query string, into any) error {
	header := [][2]string{{"Accept", "application/json"}}
	a, err := t.Send(ctx, Request{Method: http.MethodGet, Path: path, Query: query, Header: header})
	if err != nil {
		return err
	}
	if err := json.Unmarshal(a.Body, into); err != nil {
		return kverr.Newf(kverr.BadRequest, "the answer to %s is not that of a gateway: %v", path, err)
	}
	return nil
}

func (t *REST) operations(ctx context.Context) ([]clusterOperation, error) {
	var list struct{ Operations []clusterOperation }
	err := t.getJSON(ctx, "/v1/operations", "", &list)
	return list.Operations, err
}

// restName returns the word of the REST API for a value of an enum.
func restName(value interface{ String() string }, prefix string) string {
	return strings.ToLower(strings.TrimPrefix(value.String(), prefix))
}

func (t *Client) operations(ctx context.Context) (all []clusterOperation, err error) {
	resp, err := t.client.Coordinators().ListOperations(ctx, &kringv1.ListOperationsRequest{})
	for _, progress := range resp.GetOperations() {
		op := progress.GetOperation()
		one := clusterOperation{
			ID: op.GetId(), Node: op.GetNodeId(), Nodes: op.GetNodeIds(),
			Kind: restName(op.GetKind(), "OPERATION_KIND_"), State: restName(op.GetState(), "OPERATION_STATE_"),
			Started: time.UnixMilli(op.GetStartedUnixMillis()),
		}
		if ended := op.GetEndedUnixMillis(); ended != 0 {
			one.Ended = time.UnixMilli(ended)
		}
		all = append(all, one)
	}
	return all, err
}
