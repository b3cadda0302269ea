package bench

import (
	"context"
	"fmt"
	"time"
)

// A rebalance has several events for each copy. A run leaves them out of its timeline, and shows the progress in each Second.

// The types of the events that are steps of a rebalance, in the words of the REST API.
const (
	eventTypeMoves    = "moves"
	eventTypeHandover = "handover"
)

const movesPollInterval = 900 * time.Millisecond

// pollMoveProgress records the progress of a rebalance. It asks at the start of a run, and from then on only while
// copies move. Without an answer, the seconds show only the steps.
func (p *eventPoller) pollMoveProgress(ctx context.Context, to *Recorder) {
	source, ok := p.source.(stateSource)
	if !ok || !p.movesInProgress || time.Since(p.lastMovesPollAt) < movesPollInterval {
		return
	}
	p.lastMovesPollAt = time.Now()
	left, err := source.movesLeft(ctx)
	if err != nil {
		left = 0
	}
	p.movesInProgress = left > 0
	to.updateMoveProgress(func(s *Second) { s.MovesLeft = left })
}

// updateMoveProgress changes the figures about moves that the next Second gets.
func (r *Recorder) updateMoveProgress(change func(*Second)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	change(&r.moveProgress)
}

// movesText returns the progress of a rebalance for the line of a second; empty: nothing moves.
func (s *Second) movesText() string {
	switch {
	case s.MovesLeft > 0:
		return fmt.Sprintf("copies to move: %d", s.MovesLeft)
	case s.Moved > 0:
		return fmt.Sprintf("changes of partitions: %d", s.Moved)
	}
	return ""
}

func (t *REST) movesLeft(ctx context.Context) (int, error) {
	var rebalance struct {
		MovesLeft int `json:"moves_left"`
	}
	err := t.getJSON(ctx, "/v1/cluster/rebalance", "", &rebalance)
	return rebalance.MovesLeft, err
}

func (t *Client) movesLeft(ctx context.Context) (int, error) {
	resp, err := t.client.Coordinators().GetRebalance(ctx)
	return int(resp.GetMovesLeft()), err
}
