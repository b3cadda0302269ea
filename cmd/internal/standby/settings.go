package standby

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/kringdb/kring/cmd/internal/backup/archive"
	"github.com/kringdb/kring/internal/role/restoring"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// A standby takes over its source's tokens and closed ranges as they change, because both concern its readers. Default
// TTLs concern only writers, so they wait in the record until the promotion.

// sourceSettings is the part of the source's settings that the record has.
type sourceSettings struct {
	archive.SavedSettings // only DefaultTTLs and Closed; Moment is that of the default TTLs
}

func sourceSettingsOf(r *kringv1.StandbyRecord) (sourceSettings, error) {
	if len(r.GetSourceSettings()) == 0 {
		return sourceSettings{}, nil
	}
	s, err := archive.DecodeSettings(recordKey, r.GetSourceSettings(), time.UnixMilli(r.GetSettingsUnixMillis()))
	if err != nil {
		return sourceSettings{}, err
	}
	return sourceSettings{*s}, nil
}

func (s *sourceSettings) addTo(r *kringv1.StandbyRecord) (err error) {
	r.SettingsUnixMillis = max(s.Moment.UnixMilli(), 0)
	r.SourceSettings, err = json.Marshal(s)
	return err
}

// adoptSettings takes over the settings of a later moment, before its keys are written. s may be nil. A range closes
// here, and opens in mirrorClosedRanges, once the standby has all its keys.
func (a *applier) adoptSettings(ctx context.Context, s *archive.SavedSettings) error {
	if s == nil {
		return nil
	}
	own := &a.verified.source
	own.Closed = s.Closed
	if s.DefaultTTLs != nil {
		own.DefaultTTLs, own.Moment = s.DefaultTTLs, s.Moment
	}
	closed := restoring.ClosedIn(fenceOf(a.lastFenceState()).Restoring, s.ClosedRanges())
	if err := a.setClosedRanges(ctx, closed); err != nil || !s.HasTokens() {
		return err
	}
	err := a.sendTokens(ctx, s.TokenList())
	a.verified.tokensMillis = max(a.verified.tokensMillis, a.lastFenceState().GetTokensUnixMillis())
	return err
}

// mirrorClosedRanges closes exactly the ranges that the source has closed. The keys must be those of a cut.
func (a *applier) mirrorClosedRanges(ctx context.Context) error {
	return a.setClosedRanges(ctx, a.verified.source.ClosedRanges())
}

// adoptFinalSettings follows the last cut of a promotion. newest is the settings of the target's newest backup, or nil.
// They count if that backup is later than all segments with settings.
func (a *applier) adoptFinalSettings(ctx context.Context, newest *archive.SavedSettings) error {
	if newest != nil && newest.Moment.After(a.verified.source.Moment) {
		if err := a.adoptSettings(ctx, newest); err != nil {
			return err
		}
	}
	if err := a.mirrorClosedRanges(ctx); err != nil {
		return err
	}
	closed := fenceOf(a.lastFenceState()).Restoring
	if restoring.ClosedIn(closed, a.verified.source.ClosedRanges()) != closed {
		return errors.New("a restore at the source was not finished, so the standby has only a part of its keys. " +
			"After 'kring level raise', the promotion keeps them closed. --abandon opens them as they are")
	}
	return nil
}

// addDefaultTTLs gives the cluster the rules of its source before clients write, so that their keys expire as before.
// As with tokens, the cluster's own rule for a prefix wins.
func (a *applier) addDefaultTTLs(ctx context.Context, to archive.SettingsClient) error {
	rules := a.verified.source.DefaultTTLs
	if rules == nil {
		a.Notify("the standby does not know the source's default TTLs: 'kring default-ttl set' adds them")
	}
	if len(rules) == 0 {
		return nil
	}
	own, err := to.DefaultTTLs(ctx)
	if err != nil {
		return err
	}
	for _, rule := range archive.WithoutPrefixesOf(rules, own) {
		if err := to.SetDefaultTTL(ctx, rule); err != nil {
			return fmt.Errorf("the default TTL of %s: %w", archive.QuotePrefix(rule), err)
		}
		a.Notify(fmt.Sprintf("copied from the source: the default TTL %s for %s", rule.TTL, archive.QuotePrefix(rule)))
	}
	return nil
}
