package standby

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/backup"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/clusterlevel"
	"github.com/kringdb/kring/ring"
)

func (p *pair) takePlainBackup() {
	c := &process{site: p.source}
	_, err := backup.Take(p.t.Context(), c, reached{p.target, c}, backup.TakeOptions{RunOptions: c.common("backup")})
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

func TestStandbyIsClosedToClientsUntilItsFirstLoadIsComplete(t *testing.T) {
	for _, level := range []uint32{clusterlevel.ClosedRanges - 1, ring.NewestLevel} {
		t.Run(fmt.Sprint(level), func(t *testing.T) {
			followingAt(t, level, func(t *testing.T, p *pair) {
				late := p.newSite("late", 2, level)
				closed := func() (loading bool) {
					p.locked(func() { loading = late.state.Table.Settings.Fence.Loading })
					return loading
				}
				incomplete := p.target.copy()
				for name := range incomplete.files {
					if strings.HasPrefix(name, "data-") {
						delete(incomplete.files, name)
					}
				}
				first := late.startApplier(incomplete)
				settle()
				require.Equal(t, level >= clusterlevel.ClosedRanges, closed())
				first.kill()
				late.startApplier(p.target)
				settle()
				require.False(t, closed())
				require.Equal(t, p.source.has(), late.has())
			})
		})
	}
}
