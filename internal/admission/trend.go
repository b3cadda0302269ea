package admission

// trend tells a growing number of callers from a fixed one.
//
// A caller of a closed loop sends its next request after an answer, so the number of requests at the gate stops growing.
// In an open loop above the capacity, it reaches a new peak again and again. Callers that have given up still count,
// because new ones take their places.
type trend struct {
	peak   int // of the requests at the gate, plus gaveUp
	gaveUp int // requests that have left without an answer
	served int // requests that have ended since the last look
	score  int // rises with each look that finds a new peak, and falls with the others
}

const (
	growingScore = 3
	mostScore    = 8
)

// look notes how many requests wait or are in progress. While nothing is answered, the cluster is stuck and not overloaded.
func (t *trend) look(present int) {
	callers := present + t.gaveUp
	switch {
	case callers <= t.peak+t.served/20: // the peak stays, so that a slow growth adds up
		t.score = max(t.score-1, 0)
	case t.served > 0:
		t.peak, t.score = callers, min(t.score+2, mostScore)
	default:
		t.peak = callers
	}
	t.served = 0
}

// grew reports whether a recent look has found a new peak.
func (t *trend) grew() bool { return t.score > 0 }

// growing reports whether several have.
func (t *trend) growing() bool { return t.score > growingScore }
