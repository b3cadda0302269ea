package standby

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/kringdb/kring/cmd/internal/backup"
	"github.com/kringdb/kring/cmd/internal/backup/crypt"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

const (
	promotionTries = 3               // each outlasts a failover
	handBackWithin = 5 * time.Second // after a promotion has failed
)

// PromoteOptions are the options of Promote.
type PromoteOptions struct {
	Options
	Lossless bool // fail unless the source was read-only at the last cut
	Abandon  bool // read nothing from the source, which may then be nil, and keep the keys as they are
}

// Promoted describes a promotion.
type Promoted struct {
	Source string    `json:"source,omitempty"` // ID of that cluster
	Moment time.Time `json:"moment,omitzero"`
	// Exact says that the keys had exactly the source's state of Moment. Only Abandon can prevent that.
	Exact          bool     `json:"exact"`
	SourceReadOnly bool     `json:"source_read_only"`  // at Moment, so it had acknowledged no other write
	Problem        string   `json:"problem,omitempty"` // why later moments of the target are missing
	Earlier        bool     `json:"earlier,omitempty"` // an earlier run has promoted the cluster
	HasTokens      bool     `json:"has_tokens"`        // the backup had the source's tokens
	Tokens         []string `json:"tokens,omitempty"`  // of the source that this cluster has
	Clashing       []string `json:"tokens_not_copied,omitempty"`
}

// Promote makes a standby a normal cluster, with the state of the newest cut in the target. It may be repeated. If it fails, the
// follower continues.
func Promote(ctx context.Context, c Cluster, source Source, o PromoteOptions) (*Promoted, error) {
	s, err := readState(ctx, c)
	if err != nil {
		return nil, err
	}
	earlier := fenceOf(s).Promoted
	switch {
	case earlier && fenceOf(s).Closed():
		return nil, errors.New("this cluster was promoted earlier, and is read-only now: 'kring readonly off' allows writes")
	case !earlier && !fenceOf(s).Standby():
		return nil, errors.New("this cluster is no standby: check --addr. 'kring restore TARGET --follow' makes an empty cluster one")
	case !earlier:
		if s, err = promote(ctx, c, s, source, o); err != nil {
			return nil, fmt.Errorf("%w\nThe promotion is not complete. Run the command again", err)
		}
	}
	return describe(s.GetStandby(), earlier), awaitOpen(ctx, c, s)
}

func promote(ctx context.Context, c Cluster, s *kringv1.FenceState, source Source, o PromoteOptions) (*kringv1.FenceState, error) {
	if !o.Abandon { // a wrong argument must not stop the follower
		base, err := source.Base(ctx, time.Time{})
		switch {
		case err == nil:
			err = checkSource(base, s.GetClusterId(), s.GetStandby().GetProgress(), o.Target)
		case !errors.Is(err, crypt.ErrWrongKey):
			err = fmt.Errorf("%w\nIf TARGET is right but lost, --abandon promotes the cluster with the keys that it has", err)
		}
		if err != nil {
			return nil, err
		}
	}
	h, err := takeHold(ctx, c, s, ring.FencePromoting)
	for try := 1; errors.Is(err, errReplaced) && try < promotionTries; try++ { // the follower has changed the fence just then
		if s, err = readState(ctx, c); err == nil {
			h, err = takeHold(ctx, c, s, ring.FencePromoting)
		}
	}
	if err != nil {
		return nil, err
	}
	if !o.Abandon {
		err = newApplier(h, source, o.Options).finish(ctx, o.Lossless)
	}
	if err == nil {
		_, err = h.fence(ctx)
	}
	if err == nil {
		if s, err = h.leave(ctx, ring.FenceOpen, o.Abandon); err == nil {
			return s, nil
		}
	}
	last, cancel := context.WithTimeout(context.WithoutCancel(ctx), handBackWithin)
	defer cancel()
	if _, failure := h.leave(last, ring.FenceStandby, false); failure != nil && !errors.Is(failure, errReplaced) {
		o.Say(fmt.Sprintf("the follower waits until a promotion succeeds, because %v", failure))
	}
	return nil, err
}

// finish applies the remaining cuts.
func (a *applier) finish(parent context.Context, lossless bool) error {
	ctx, stop := a.keepReporting(parent)
	defer stop()
	problem, err := a.catchUp(ctx)
	for try := 1; err != nil && ctx.Err() == nil && !errors.Is(err, errReplaced) && try < promotionTries; try++ {
		a.Say(fmt.Sprintf("trying again: %v", err))
		problem, err = a.catchUp(ctx)
	}
	if errors.Is(err, backup.ErrDamaged) {
		err = fmt.Errorf("%w\nIf that cannot be mended, --abandon promotes the cluster with the keys that it has", err)
	}
	if err != nil {
		return err
	}
	a.noteProblem(problem)
	if p, _ := a.look(); lossless && (problem != nil || !p.GetSourceReadOnly()) {
		return errors.Join(fmt.Errorf("the source may have writes after %s, the last moment that can be read: run 'kring readonly on' "+
			"there, or omit --fail-on-gap", backup.Stamp(time.UnixMilli(p.GetMomentUnixMillis()))), problem)
	}
	return a.report(ctx, false)
}

func describe(n *kringv1.StandbyNote, earlier bool) *Promoted {
	p := n.GetProgress()
	result := &Promoted{
		Source: p.GetSource(), Problem: p.GetProblem(), Earlier: earlier, HasTokens: n.GetHasTokens(), Tokens: n.GetTokens(), Clashing: n.GetClashingTokens(),
		Exact: !n.GetLost() && p.GetApplied() != nil && p.GetApplying() == nil,
	}
	if p.GetApplied() != nil {
		result.Moment, result.SourceReadOnly = time.UnixMilli(p.GetMomentUnixMillis()).UTC(), result.Exact && p.GetSourceReadOnly()
	}
	return result
}
