package readback

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/kringdb/kring/cmd/internal/backup/archive"
	"github.com/kringdb/kring/gateway/api"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring/access"
)

// checkSettings returns an error if the point lacks the requested settings or tokens.
func (r *restoreRun) checkSettings() error {
	switch moment := archive.FormatMoment(r.point.Moment); {
	case !r.Settings && !r.Tokens:
	case !r.settings.HasLimits() && (r.Settings || !r.settings.HasTokens()):
		return fmt.Errorf("the backup of %s has no settings and tokens: omit --settings and --tokens, or select "+
			"another one with --at", moment)
	case r.Tokens && !r.settings.HasTokens():
		return fmt.Errorf("the backup of %s has no tokens, because no administrator took it: omit --tokens. 'kring "+
			"backup list' shows which backups have them, and --no-keys --tokens --at MOMENT restores them", moment)
	}
	return nil
}

// restoreSettings restores what was requested of s, which may be nil. If the backup replaces a cluster, it also says what
// is still missing.
func (r *restoreRun) restoreSettings(ctx context.Context, s *archive.SavedSettings, replaces bool, result *RestoreResult) error {
	switch {
	case r.Settings:
		if err := r.restoreDefaultTTLs(ctx, s.DefaultTTLs, result); err != nil {
			return err
		}
		if err := r.restoreLimits(ctx, s, result); err != nil {
			return err
		}
	case replaces && !s.HasLimits() && !r.Tokens:
		result.addNotRestored("settings and tokens: the backup has none")
		return nil
	case replaces && !r.NoKeys && len(s.DefaultTTLs) > 0:
		result.addNotRestored("settings, so new keys get no default TTLs: --settings --no-keys restores them")
	case replaces && !r.NoKeys:
		result.addNotRestored("settings: --settings --no-keys restores them")
	}
	switch {
	case r.Tokens && !s.Open:
		return r.restoreTokens(ctx, s.Tokens, result)
	case r.Tokens:
		result.addNotRestored("tokens: the backup's cluster had none")
	case !replaces || r.NoKeys || s.Open:
	case s.Access == nil:
		result.addNotRestored("tokens: the backup has none, because no administrator took it")
	default:
		result.addNotRestored("tokens: --tokens --no-keys restores them")
	}
	return nil
}

// restoreDefaultTTLs sets the saved rules. It removes none, but names those that the backup lacks.
func (r *restoreRun) restoreDefaultTTLs(ctx context.Context, saved []api.DefaultTTL, result *RestoreResult) error {
	if saved == nil {
		result.addNotRestored("default TTLs: the release that took the backup did not save them; " +
			"'kring default-ttl set' adds them")
		return nil
	}
	present, err := r.Control.DefaultTTLs(ctx)
	if err != nil {
		return err
	}
	for _, rule := range saved {
		if !r.DryRun && !slices.Contains(present, rule) {
			if err := r.Control.SetDefaultTTL(ctx, rule); err != nil {
				return fmt.Errorf("the default TTL of %s: %w", archive.QuotePrefix(rule), err)
			}
		}
	}
	result.DefaultTTLs = len(saved)
	for _, rule := range archive.WithoutPrefixesOf(present, saved) {
		result.addNotRestored("the default TTL of %s: the backup has none, and this cluster keeps its own",
			archive.QuotePrefix(rule))
	}
	return nil
}

func (r *restoreRun) restoreLimits(ctx context.Context, s *archive.SavedSettings, result *RestoreResult) error {
	now, limits, err := r.Control.Settings(ctx)
	if err != nil {
		return err
	}
	s.Limits.Paused = limits.Paused // a pause is for one piece of maintenance
	if !r.DryRun {
		if err := r.Control.SetLimits(ctx, s.Limits); err != nil {
			return err
		}
	}
	result.Limits, result.LimitsMoment = true, r.limitsMoment
	for _, setting := range []struct {
		flag      string
		then, now any
	}{
		{"partitions", s.Cluster.Partitions, now.Partitions}, {"replicas", s.Cluster.Replicas, now.Replicas},
		{"min-insync", s.Cluster.MinInSync, now.MinInSync},
		{"out-after", time.Duration(s.Cluster.OutAfterMillis) * time.Millisecond, time.Duration(now.OutAfterMillis) * time.Millisecond},
	} {
		if setting.then != setting.now {
			result.addNotRestored("the coordinators' --%s: it was %v, and is %v here", setting.flag, setting.then, setting.now)
		}
	}
	result.addNotRestored("members, their weights and zones, and identities: they belong to this cluster")
	return nil
}

// restoreTokens adds the tokens whose names are free. So it never locks out the administrator who runs it. It never gives
// everybody the rights of an administrator either, nor revives a token that is known to be revoked.
func (r *restoreRun) restoreTokens(ctx context.Context, tokens []*kringv1.Token, result *RestoreResult) error {
	list, err := r.Control.Tokens(ctx)
	if err != nil {
		return err
	}
	present := list.GetTokens()
	if list == nil {
		present = []*kringv1.Token{{Name: access.Anonymous, Admin: true}}
	}
	for _, t := range tokens {
		i := slices.IndexFunc(present, func(p *kringv1.Token) bool { return p.GetName() == t.GetName() })
		switch {
		case i >= 0 && !sameToken(present[i], t):
			result.addNotRestored("the token %s: this cluster has another one of that name", t.GetName())
			continue
		case i >= 0:
		case r.revoked[t.GetName()]:
			result.addNotRestored("the token %s: it was revoked after that moment", t.GetName())
			continue
		case isOpen(t):
			result.addNotRestored("the token %s: it would allow everybody to do everything", t.GetName())
			continue
		case t.GetExpiresUnixMillis() != 0 && t.GetExpiresUnixMillis() < time.Now().UnixMilli():
			result.addNotRestored("the token %s: it has expired", t.GetName())
			continue
		case !r.DryRun:
			if err := r.Control.PutToken(ctx, t); err != nil {
				return fmt.Errorf("the token %s: %w", t.GetName(), err)
			}
		}
		result.Tokens = append(result.Tokens, t.GetName())
	}
	if slices.ContainsFunc(present, isOpen) && !slices.ContainsFunc(tokens, isOpen) {
		result.addNotRestored("the need for a token: this cluster allows everybody to do everything until 'kring token revoke anonymous'")
	}
	return nil
}

func isOpen(t *kringv1.Token) bool { return t.GetName() == access.Anonymous && t.GetAdmin() }

func sameToken(a, b *kringv1.Token) bool {
	sameRights := a.GetAdmin() == b.GetAdmin() &&
		slices.EqualFunc(a.GetRead(), b.GetRead(), bytes.Equal) &&
		slices.EqualFunc(a.GetWrite(), b.GetWrite(), bytes.Equal)
	return sameRights && bytes.Equal(a.GetHash(), b.GetHash())
}
