package readback

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/kringdb/kring/cmd/internal/backup/archive"
	"github.com/kringdb/kring/cmd/internal/backup/crypt"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// revocations finds the tokens of a moment that a cluster has had and has lost. A cluster that has replaced the first
// one may never have got a token, so its lists count only after one of them has had that token.
type revocations struct {
	tokens  []*kringv1.Token
	seen    map[clusterToken]bool
	revoked map[string]bool
}

type clusterToken struct{ cluster, name string }

// observe takes the settings of a later moment. They may be nil.
func (v *revocations) observe(cluster string, s *archive.SavedSettings) {
	if s.HasTokens() {
		v.observeTokens(cluster, s.Tokens)
	}
}

func (v *revocations) observeTokens(cluster string, later []*kringv1.Token) {
	for _, t := range v.tokens {
		same := func(other *kringv1.Token) bool { return other.GetName() == t.GetName() && sameToken(other, t) }
		if key := (clusterToken{cluster, t.GetName()}); slices.ContainsFunc(later, same) {
			v.seen[key] = true
		} else if v.seen[key] {
			v.revoked[t.GetName()] = true
		}
	}
}

// findRevokedTokens returns the names of the point's tokens that a later backup or segment shows as revoked, or the
// present list of this cluster.
func (r *restoreRun) findRevokedTokens(ctx context.Context) (map[string]bool, error) {
	c, err := archive.ReadCatalog(ctx, r.target, r.RunOptions, time.Time{})
	if err != nil {
		return nil, err
	}
	v := &revocations{tokens: r.settings.Tokens, seen: map[clusterToken]bool{}, revoked: map[string]bool{}}
	v.observe(r.manifest.Cluster, r.settings)
	base := slices.IndexFunc(c.Backups, func(b *archive.Summary) bool { return b.Moment.Equal(r.manifest.Moment) })
	var problems []error
	for _, b := range c.Backups[base+1:] {
		switch {
		case b.Moment.After(r.manifest.Moment) && !b.Moment.After(r.point.Moment): // a plain backup among the segments
		case b.Manifest == nil:
			problems = append(problems, b.Err)
		default:
			s, err := b.Manifest.ReadSettings(r.SecretKeys)
			problems = append(problems, err)
			if err == nil {
				v.observe(b.Cluster, s)
			}
		}
	}
	chains := c.Chains()
	for i, ch := range chains {
		hasLaterTokens := func(later archive.Chain) bool {
			return later.Base.Tokens && later.Base.Cluster == ch.Base.Cluster
		}
		if slices.ContainsFunc(chains[i+1:], hasLaterTokens) {
			continue
		}
		reading := replay{
			RunOptions: r.RunOptions, catalog: c, chain: ch,
			visit:      func(archive.SegmentName, []archive.LogPage) error { return nil },
			onSettings: func(s *archive.SavedSettings) { v.observe(ch.Base.Cluster, s) },
		}
		if slices.Index(c.Backups, ch.Base) <= base {
			reading.fromMillis = r.point.Moment.UnixMilli() + 1
		}
		problems = append(problems, reading.run(ctx))
	}
	present, err := r.Control.Tokens(ctx)
	if err != nil {
		return nil, err
	}
	if present != nil { // otherwise the cluster has never had a token
		v.observeTokens(r.clusterID, present.GetTokens())
	}
	return v.revoked, r.reportUnreadableMoments(problems)
}

// reportUnreadableMoments warns of later files that no repeat could read. They are a usual reason to restore an earlier
// moment, so they must not prevent that. It returns any other error.
func (r *restoreRun) reportUnreadableMoments(problems []error) error {
	var first error
	for _, err := range problems {
		if err != nil && !errors.Is(err, archive.ErrDamaged) && !errors.Is(err, crypt.ErrWrongKey) {
			return fmt.Errorf("cannot check the later moments for revoked tokens: %w", err)
		}
		first = cmp.Or(first, err)
	}
	if first != nil {
		r.Notify(fmt.Sprintf("warning: a later moment that cannot be read may show more revoked tokens: %v", first))
	}
	return nil
}
