package faults

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
)

// link is one direction between two members.
type link struct{ from, to string }

func (l link) String() string { return l.from + "→" + l.to }

func bidirectionalLinks(a string, others []string) []link {
	var links []link
	for _, b := range others {
		if b != a {
			links = append(links, link{a, b}, link{b, a})
		}
	}
	return links
}

var networkActions = map[Kind]faultAction{
	CutBoth: cutAction(func(_ context.Context, s *activeFault) ([]link, error) {
		return bidirectionalLinks(s.plan.Nodes[0], s.plan.Nodes[1:2]), nil
	}),
	CutOneWay: cutAction(func(_ context.Context, s *activeFault) ([]link, error) {
		return []link{{s.plan.Nodes[0], s.plan.Nodes[1]}}, nil
	}),
	CutOff: cutAction(func(ctx context.Context, s *activeFault) ([]link, error) {
		id, err := s.hotKeyPrimary(ctx)
		return bidirectionalLinks(id, slices.Concat(s.coordinatorsAndNodes(), s.config.Cluster.Gateways())), err
	}),
	CutCoordinators: cutAction(func(_ context.Context, s *activeFault) ([]link, error) {
		return bidirectionalLinks(s.plan.Nodes[0], s.config.Cluster.Coordinators()), nil
	}),
	CutGateway: cutActionWithoutRefusals(func(ctx context.Context, s *activeFault) ([]link, error) {
		id, err := s.hotKeyPrimary(ctx)
		return bidirectionalLinks(id, s.config.Cluster.Gateways()[:1]), err
	}),
}

// cutActionWithoutRefusals is a cut because of which no request may be refused.
func cutActionWithoutRefusals(choose func(ctx context.Context, s *activeFault) ([]link, error)) faultAction {
	a := cutAction(choose)
	a.forbidsRefusedRequests = true
	return a
}

// cutAction returns an action that cuts the links that choose returns.
func cutAction(choose func(ctx context.Context, s *activeFault) ([]link, error)) faultAction {
	return faultAction{
		inject: func(ctx context.Context, s *activeFault) ([]string, error) {
			links, err := choose(ctx, s)
			if err != nil {
				return nil, err
			}
			for _, l := range links {
				s.cutLinks = append(s.cutLinks, l)
				s.targets = append(s.targets, l.String())
				if err := s.config.Network.Cut(l.from, l.to); err != nil {
					return s.targets, err
				}
			}
			return s.targets, nil
		},
		checkEffect: checkLinksCut,
		heal: func(_ context.Context, s *activeFault) error {
			var failures []error
			for _, l := range s.cutLinks {
				failures = append(failures, s.config.Network.Mend(l.from, l.to))
			}
			passing, err := s.probeLinks(s.cutLinks)
			for i, l := range s.cutLinks {
				if !passing[i] {
					failures = append(failures, fmt.Errorf("%v is still cut", l))
				}
			}
			return errors.Join(append(failures, err)...)
		},
	}
}

// probeLinks sends packets over all links at once and reports for each link whether one arrived.
func (af *activeFault) probeLinks(links []link) ([]bool, error) {
	passing, failures := make([]bool, len(links)), make([]error, len(links))
	var probing sync.WaitGroup
	for i, l := range links {
		probing.Go(func() { passing[i], failures[i] = af.config.Network.Passes(l.from, l.to) })
	}
	probing.Wait()
	return passing, errors.Join(failures...)
}

// checkLinksCut proves with packets that the links are cut. For a link that is cut one way, it also proves that the
// other direction works.
func checkLinksCut(_ context.Context, s *activeFault) (bool, string, error) {
	links := slices.Clone(s.cutLinks)
	for _, l := range s.cutLinks {
		if back := (link{l.to, l.from}); !slices.Contains(s.cutLinks, back) {
			links = append(links, back)
		}
	}
	passing, err := s.probeLinks(links)
	if err != nil {
		return false, "", err
	}
	for i, l := range links {
		if cut := i < len(s.cutLinks); passing[i] == cut {
			return false, fmt.Sprintf("%v is to be cut: %t, packets pass: %t", l, cut, passing[i]), nil
		}
	}
	return true, fmt.Sprintf("no packet passes %v", s.cutLinks), nil
}
