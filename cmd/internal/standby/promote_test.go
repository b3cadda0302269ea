package standby

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/backup"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/clusterlevel"
	"github.com/kringdb/kring/internal/role/restoring"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

func (p *pair) takePlainBackup() {
	c := &process{site: p.source}
	o := backup.TakeOptions{RunOptions: c.common("backup"), Control: control{p: c}}
	_, err := backup.Take(p.t.Context(), c, reached{p.target, c}, o)
	require.NoError(p.t, err)
}

func TestPromotionRefusesToIgnoreANewerBackup(t *testing.T) {
	followingPair(t, func(t *testing.T, p *pair) {
		p.saving.kill()
		p.source.write()
		p.takePlainBackup()
		_, err := p.standby.promote(p.target, PromoteOptions{})
		require.ErrorContains(t, err, "does not reach the keys of the backup")

		p.source.startBackup(backup.Retention{}, time.Hour, false) // the first remedy
		settle()
		p.mustPromote(PromoteOptions{})
		require.Equal(t, p.source.has(), p.standby.has())
	})
}

func TestPromotionAcceptsALaterBackupOfTheSameKeys(t *testing.T) {
	followingPair(t, func(t *testing.T, p *pair) {
		p.saving.kill()
		pass(time.Minute)
		p.takePlainBackup()
		p.mustPromote(PromoteOptions{})
		require.Equal(t, p.source.has(), p.standby.has())
	})
}

func TestPromotionRefusesToStopAtADamagedSegment(t *testing.T) {
	followingPair(t, func(t *testing.T, p *pair) {
		p.applying.kill()
		keys, known := p.standby.has(), p.target.copy()
		p.source.write()
		settle()
		p.saving.kill()
		p.target.change(func() {
			for name := range p.target.files {
				if strings.HasPrefix(name, "stream/") && known.files[name] == nil {
					p.target.files[name] = []byte("damaged")
				}
			}
		})
		_, err := p.standby.promote(p.target, PromoteOptions{})
		require.ErrorContains(t, err, "cannot reach the newest moment")
		require.True(t, p.mustPromote(PromoteOptions{Abandon: true}).Exact)
		require.Equal(t, keys, p.standby.has())
	})
}

func TestPromotionAddsTheDefaultTTLsOfTheSource(t *testing.T) {
	followingPair(t, func(t *testing.T, p *pair) {
		logins, own := api.DefaultTTL{Prefix: "logins/", TTL: "30m0s"}, api.DefaultTTL{Prefix: "cache/", TTL: "1s"}
		p.locked(func() {
			p.source.defaultTTLs = []api.DefaultTTL{{Prefix: "cache/", TTL: "1h0m0s"}, logins}
			p.standby.defaultTTLs = []api.DefaultTTL{own}
		})
		p.gap() // takes a backup
		p.mustPromote(PromoteOptions{})
		require.Equal(t, []api.DefaultTTL{own, logins}, p.standby.defaultTTLs)
	})
}

func TestPromotionHasTheLastSettingsOfTheSource(t *testing.T) {
	removed, added := api.DefaultTTL{Prefix: "orders/", TTL: "3s"}, api.DefaultTTL{Prefix: "logins/", TTL: "1h0m0s"}
	for _, shownBy := range []string{"segment", "segment, with --abandon", "plain backup"} {
		t.Run(shownBy, func(t *testing.T) {
			followingPair(t, func(t *testing.T, p *pair) {
				p.locked(func() { p.source.defaultTTLs = []api.DefaultTTL{removed} })
				p.source.setToken("leaked", token("leaked", "leaked"))
				p.gap() // takes a backup
				if shownBy == "plain backup" {
					p.saving.kill()
				}
				p.locked(func() { p.source.defaultTTLs = []api.DefaultTTL{added} })
				p.source.setToken("leaked", nil)
				pass(time.Minute)
				if shownBy == "plain backup" {
					p.takePlainBackup()
				}
				result := p.mustPromote(PromoteOptions{Abandon: strings.HasSuffix(shownBy, "--abandon")})
				require.Equal(t, []api.DefaultTTL{added}, p.standby.defaultTTLs)
				require.NotContains(t, result.Tokens, "leaked")
			})
		})
	}
}

// setRestore begins or ends a restore of the prefix 1.
func (s *site) setRestore(unfinished bool) {
	_, err := (&process{site: s}).UpdateNotes(s.t.Context(), &kringv1.NoteBackupRequest{
		Restore: &kringv1.RestoreNote{ToPrefix: []byte("1")}, CloseRange: unfinished, Forget: !unfinished,
	})
	require.NoError(s.t, err)
	s.write()
	settle()
}

func (s *site) closes(key string) (closed bool) {
	s.locked(func() { closed = restoring.ClosesKey(s.fence(), []byte(key)) })
	return closed
}

func TestStandbyClosesTheRangesOfItsSource(t *testing.T) {
	followingPair(t, func(t *testing.T, p *pair) {
		for _, unfinished := range []bool{true, false, true} {
			p.source.setRestore(unfinished)
			require.Equal(t, unfinished, p.standby.closes("10"))
			require.False(t, p.standby.closes("20"))
			require.Equal(t, p.source.has(), p.standby.has())
		}
		p.gap()
		late := p.newSite("late", 2, ring.NewestLevel)
		late.startApplier(p.target)
		settle()
		require.True(t, late.closes("10"), "after a load")

		require.Equal(t, []string{"1"}, p.mustPromote(PromoteOptions{}).Closed)
		p.locked(func() { require.True(t, p.standby.state.Backups.GetRestores()[0].GetClosed()) })
	})
}

func TestPromotionRefusesARangeThatItCannotClose(t *testing.T) {
	followingAt(t, clusterlevel.RestoreOwners-1, func(t *testing.T, p *pair) {
		p.source.setRestore(true)
		_, err := p.standby.promote(p.target, PromoteOptions{})
		require.ErrorContains(t, err, "only a part of its keys")
		p.source.setRestore(false)
		require.Empty(t, p.mustPromote(PromoteOptions{}).Closed)
	})
}

func TestStandbyIsClosedToClientsUntilItsFirstLoadIsComplete(t *testing.T) {
	followingPair(t, func(t *testing.T, p *pair) {
		late := p.newSite("late", 2, ring.NewestLevel)
		incomplete := p.target.copy()
		for name := range incomplete.files {
			if strings.HasPrefix(name, "data-") {
				delete(incomplete.files, name)
			}
		}
		first := late.startApplier(incomplete)
		settle()
		require.True(t, late.closes("any"))
		first.kill()
		late.startApplier(p.target)
		settle()
		require.False(t, late.closes("any"))
		require.Equal(t, p.source.has(), late.has())
	})
}
