package standby

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/kringdb/kring/cmd/internal/backup/archive"
	"github.com/kringdb/kring/cmd/internal/backup/crypt"
	"github.com/kringdb/kring/cmd/internal/backup/readback"
	"github.com/kringdb/kring/internal/backoff"
	"github.com/kringdb/kring/internal/role"
	"github.com/kringdb/kring/internal/role/restoring"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

const (
	maxPromotionAttempts = 3               // each outlasts a failover
	leaseReleaseTimeout  = 5 * time.Second // applies after a promotion has failed
	// readOnlyProofTimeout is how long a promotion waits for a sign that its source is still read-only. A source of an
	// older release gives one every 15 s.
	readOnlyProofTimeout = 20 * time.Second
)

// PromoteOptions are the options of Promote.
type PromoteOptions struct {
	Options
	Lossless bool // fail unless the source is provably read-only since the last cut
	Abandon  bool // read nothing from the source, which may then be nil, and keep the keys as they are

	Control archive.SettingsClient // receives the source's default TTLs
}

// PromoteResult describes a promotion.
type PromoteResult struct {
	Source string    `json:"source,omitempty"` // ID of that cluster
	Moment time.Time `json:"moment,omitzero"`
	// Exact says that the keys had exactly the source's state of Moment. Only Abandon can prevent that.
	Exact bool `json:"exact"`
	// SourceReadOnly: the source was read-only from Moment until the promotion, so it had acknowledged no other write.
	SourceReadOnly bool     `json:"source_read_only"`
	Problem        string   `json:"problem,omitempty"` // why later moments of the target are missing
	Earlier        bool     `json:"earlier,omitempty"` // an earlier run has promoted the cluster
	HasTokens      bool     `json:"has_tokens"`        // the backup had the source's tokens
	Tokens         []string `json:"tokens,omitempty"`  // the source's tokens that this cluster has
	Clashing       []string `json:"tokens_not_copied,omitempty"`
	// TokensStale says that nothing proves that Tokens are those of Moment.
	TokensStale bool `json:"tokens_stale,omitempty"`
	// Closed has the prefixes whose restores were not finished at the source, and that stay closed to clients.
	Closed []string `json:"closed,omitempty"`
}

// Promote makes a standby a normal cluster, with the newest keys in the target, or fails. It may be repeated.
// If it fails, the applier continues.
func Promote(ctx context.Context, c Cluster, source Source, o PromoteOptions) (*PromoteResult, error) {
	s, err := readFenceState(ctx, c)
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
			return nil, fmt.Errorf("%w\nThe promotion is not complete. After that is mended, run the command again", err)
		}
	}
	return newPromoteResult(s, earlier), awaitOpen(ctx, c, s)
}

func promote(ctx context.Context, c Cluster, s *kringv1.FenceState, source Source, o PromoteOptions) (*kringv1.FenceState, error) {
	var newest *archive.SavedSettings
	if !o.Abandon { // a wrong argument must not stop the applier
		base, err := source.Base(ctx, time.Time{}, time.Time{})
		switch {
		case err == nil:
			err = checkSource(base, s.GetClusterId(), s.GetStandby().GetProgress(), o.Target)
		case !errors.Is(err, crypt.ErrWrongKey):
			err = fmt.Errorf("%w\nIf TARGET is right but lost, --abandon promotes the cluster with the keys that it has", err)
		}
		if err != nil {
			return nil, err
		}
		later, err := source.CheckNoNewerBackup(ctx)
		if err != nil {
			return nil, fmt.Errorf("%w\nTo get those keys, start the continuous backup at the source again, or "+
				"restore TARGET into a new cluster. --abandon promotes this cluster with the keys that it has", err)
		}
		newest = cmp.Or(later, base.Settings)
	}
	lease, err := takeWriteLease(ctx, c, s, ring.FencePromoting)
	for try := 1; errors.Is(err, errFenceTakenOver) && try < maxPromotionAttempts; try++ { // the applier has changed the fence just then
		if s, err = readFenceState(ctx, c); err == nil {
			lease, err = takeWriteLease(ctx, c, s, ring.FencePromoting)
		}
	}
	if err != nil {
		return nil, err
	}
	a := newApplier(lease, source, o.Options)
	err = a.finishPromotion(ctx, o, newest)
	if err == nil {
		err = a.addDefaultTTLs(ctx, o.Control)
	}
	if err == nil {
		_, err = lease.ensureFence(ctx)
	}
	if err == nil {
		if s, err = lease.release(ctx, ring.FenceOpen, o.Abandon); err == nil {
			return s, nil
		}
	}
	last, cancel := context.WithTimeout(context.WithoutCancel(ctx), leaseReleaseTimeout)
	defer cancel()
	if _, failure := lease.release(last, ring.FenceStandby, false); failure != nil && !errors.Is(failure, errFenceTakenOver) {
		o.Notify(fmt.Sprintf("the applier continues only in %s, because %v", promotionReportTimeout, failure))
	}
	return nil, err
}

// finishPromotion applies the remaining cuts, and records the promotion in the keys. No applier changes them after
// that. newest is the argument of adoptFinalSettings.
func (a *applier) finishPromotion(parent context.Context, o PromoteOptions, newest *archive.SavedSettings) (err error) {
	ctx, stop := a.keepReporting(parent)
	defer stop()
	defer a.endLoad()
	if o.Abandon {
		err = a.verifyStoredState(ctx)
	} else if err = a.finalCatchUp(ctx, o.Lossless); err == nil {
		err = a.adoptFinalSettings(ctx, newest)
	}
	decided := errors.Is(err, errPromotionRecorded) // the record contains the promotion, so only the fence is missing
	if err != nil && !decided {
		return err
	}
	p := a.cloneProgress()
	if !o.Abandon && !role.IsAtConsistentCut(&kringv1.StandbyNote{Progress: p}) {
		return errors.New("an earlier run has begun the promotion, and the keys are not those of one moment: --abandon promotes the cluster " +
			"with the keys that it has")
	}
	p.SourceReadOnly = !o.Abandon && p.GetProblem() == "" && role.StillReadOnly(p, time.Now())
	if o.Lossless && !p.SourceReadOnly {
		return possibleLossError(a.cloneProgress())
	}
	if !decided {
		if err := a.recordPromotion(ctx, p, o.Abandon); err != nil {
			return err
		}
	}
	a.setProgress(p)
	return a.reportProgress(ctx, decided)
}

func (a *applier) recordPromotion(ctx context.Context, p *progress, abandon bool) error {
	if err := a.confirmStillVerified(ctx); err != nil {
		return err
	}
	err := a.writeRecord(ctx, p, true)
	if err != nil && abandon { // the partition may take no writes
		a.Notify(fmt.Sprintf("the keys do not note the promotion, but the coordinators and the nodes will: %v", err))
		return nil
	}
	return err
}

// finalCatchUp is catchUp with some more tries. With lossless, it also waits for a new sign of life from a read-only source.
func (a *applier) finalCatchUp(ctx context.Context, lossless bool) error {
	for failures, began := 0, time.Now(); ; {
		problem, err := a.catchUp(ctx)
		a.recordProblem(problem)
		p := a.cloneProgress()
		permanent := errors.Is(err, readback.ErrTargetTooOld) || errors.As(err, new(*readback.LossError))
		awaitsProof := lossless && p.GetSourceReadOnly() && !role.StillReadOnly(p, time.Now())
		switch {
		case ctx.Err() != nil || errors.Is(err, errFenceTakenOver) || errors.Is(err, errPromotionRecorded):
			return cmp.Or(context.Cause(ctx), err)
		case err != nil && failures+1 < maxPromotionAttempts && !permanent:
			failures++
			a.Notify(fmt.Sprintf("trying again: %v", err))
		case err != nil:
			return fmt.Errorf("%w\nIf that cannot be mended, --abandon promotes the cluster with the keys that it has", err)
		case problem != nil:
			return fmt.Errorf("the standby cannot reach the newest moment in %s: %w\n"+
				"--abandon promotes it with the keys of %s",
				a.Target, problem, archive.FormatMoment(time.UnixMilli(p.GetMomentUnixMillis())))
		case !awaitsProof || time.Since(began) > readOnlyProofTimeout:
			return nil
		default:
			backoff.Sleep(ctx, pollInterval)
		}
	}
}

func possibleLossError(p *progress) error {
	moment := archive.FormatMoment(time.UnixMilli(p.GetMomentUnixMillis()))
	if p.GetSourceReadOnly() {
		return fmt.Errorf("the source was read-only at %s, but nothing shows that it still is: start its continuous backup, check the clocks "+
			"of both regions, or omit --fail-on-gap", moment)
	}
	return fmt.Errorf("the source may have writes after %s, the last moment that can be read: run 'kring readonly on' there, or omit "+
		"--fail-on-gap", moment)
}

func newPromoteResult(s *kringv1.FenceState, earlier bool) *PromoteResult {
	n := s.GetStandby()
	p := n.GetProgress()
	mayLackTokens := p.GetTokensStale() || p.GetApplied() == nil
	result := &PromoteResult{
		Source: p.GetSource(), Problem: p.GetProblem(), Earlier: earlier, HasTokens: n.GetHasTokens(), Tokens: n.GetTokens(), Clashing: n.GetClashingTokens(),
		Exact: role.IsAtConsistentCut(n), TokensStale: n.GetHasTokens() && mayLackTokens,
		Closed: slices.Collect(restoring.Prefixes(fenceOf(s).Restoring)),
	}
	if p.GetApplied() != nil {
		result.Moment, result.SourceReadOnly = time.UnixMilli(p.GetMomentUnixMillis()).UTC(), result.Exact && p.GetSourceReadOnly()
	}
	return result
}
