package experiment

import (
	"fmt"
)

// Comparison is the ratio of two systems in the same step, computed for each round.
type Comparison struct {
	Title   string `json:"title"`
	Of      string `json:"of"`
	Against string `json:"against"`
	Step    string `json:"step"`
	Figure  Figure `json:"figure"`
	Goal    string `json:"goal"`
	// Ratio is the figure of Of divided by the figure of Against. If it is null, Refused gives the reason.
	Ratio   *Spread `json:"ratio"`
	Refused string  `json:"refused,omitempty"`
	Met     bool    `json:"met"` // the median ratio reaches the goal
	// Unequal lists the differences between the guarantees of the two systems; null if there are none.
	Unequal []string `json:"unequal_guarantees"`
}

// computeRatios computes the ratio of every goal for which both systems were measured.
func (r *Compare) computeRatios() error {
	for _, g := range goals {
		of, against := r.findSystem(g.Of), r.findSystem(g.Against)
		if of == nil || against == nil {
			continue
		}
		a, b := of.findStep(g.Step), against.findStep(g.againstStep())
		if a == nil || b == nil {
			continue
		}
		c := Comparison{Title: g.Title, Of: g.Of, Against: g.Against, Step: g.Step, Figure: g.Figure, Goal: g.Want()}
		differences, err := Differences(Side{g.Of, of.Guarantee}, Side{g.Against, against.Guarantee}, g.Access)
		if err != nil {
			c.Refused = err.Error()
			r.Comparisons = append(r.Comparisons, c)
			continue
		}
		c.Unequal = differences
		c.Refused = incomparableReason(a, b, g)
		if c.Refused == "" {
			ratios, err := ratiosByRound(a, b, g.Figure)
			if err != nil {
				return fmt.Errorf("%s, %s against %s: %w", g.Title, g.Of, g.Against, err)
			}
			s := spreadOf(ratios)
			c.Ratio, c.Met = &s, g.Met(s.Median)
		}
		r.Comparisons = append(r.Comparisons, c)
	}
	return nil
}

// incomparableReason returns the reason why a figure of the two steps must not be compared, or "" if it may.
func incomparableReason(a, b *MeasuredStep, g Goal) string {
	for i, s := range []*MeasuredStep{a, b} {
		name := []string{g.Of, g.Against}[i]
		for _, f := range s.Figures {
			switch {
			case f.Failed > 0:
				return fmt.Sprintf("%d operations of %s failed in round %d", f.Failed, name, f.Round)
			case f.valueOf(g.Figure) <= 0:
				return fmt.Sprintf("%s has no such figure in round %d", name, f.Round)
			case f.Unserved > 0:
				return fmt.Sprintf("%s did not hold the rate in round %d", name, f.Round)
			}
		}
	}
	return ""
}

// ratiosByRound divides the figures of a by those of b, round by round.
func ratiosByRound(a, b *MeasuredStep, of Figure) ([]float64, error) {
	if len(a.Figures) != len(b.Figures) {
		return nil, fmt.Errorf("measured in %d rounds and in %d", len(a.Figures), len(b.Figures))
	}
	byRound := make(map[int]float64, len(b.Figures))
	for _, f := range b.Figures {
		byRound[f.Round] = f.valueOf(of)
	}
	ratios := make([]float64, len(a.Figures))
	for i, f := range a.Figures {
		against, ok := byRound[f.Round]
		if !ok {
			return nil, fmt.Errorf("round %d is of one side only", f.Round)
		}
		ratios[i] = f.valueOf(of) / against
	}
	return ratios, nil
}
