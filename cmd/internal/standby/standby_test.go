package standby

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/backup"
	"github.com/kringdb/kring/cmd/internal/backup/archive"
	"github.com/kringdb/kring/cmd/internal/backup/readback"
	"github.com/kringdb/kring/coordinator/state"
	"github.com/kringdb/kring/internal/clusterlevel"
	"github.com/kringdb/kring/internal/ownkeys"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// pair is a source, and a standby that has caught up.
type pair struct {
	*world
	source, standby  *site
	target           *bucket
	saving, applying *job
}

func followingPair(t *testing.T, test func(*testing.T, *pair)) {
	followingAt(t, ring.NewestLevel, test)
}

func followingAt(t *testing.T, level uint32, test func(*testing.T, *pair)) {
	inWorld(t, 1, func(w *world) {
		p := &pair{world: w, source: w.newSite("source", 5, level), standby: w.newSite("standby", 3, level)}
		p.target = p.source.target
		p.source.setToken("shop", token("shop", "1"))
		p.source.write()
		p.saving = p.source.startBackup(backup.Retention{}, time.Hour, false)
		settle()
		p.applying = p.standby.startApplier(p.target)
		p.requireFollows()
		test(w.t, p)
	})
}

func settle() { pass(2 * maxRetryDelay) }

func (p *pair) requireFollows() {
	p.t.Helper()
	p.source.write()
	settle()
	require.Equal(p.t, p.source.has(), p.standby.has())
}

func (p *pair) mustPromote(o PromoteOptions) *PromoteResult {
	p.t.Helper()
	result, err := p.standby.promote(p.target, o)
	require.NoError(p.t, err)
	return result
}

func (p *pair) requireLoads(n int) {
	p.t.Helper()
	p.locked(func() { require.Equal(p.t, n, p.standby.loads) })
}

func (p *pair) problem() (text string) {
	p.locked(func() { text = p.standby.state.Standby.GetProgress().GetProblem() })
	return text
}

// gap makes the continuous backup begin a new period.
func (p *pair) gap() {
	c := &process{site: p.source}
	var highest uint64
	p.locked(func() { highest = p.source.logs[0].last() })
	require.NoError(p.t, readback.RaiseVersions(p.t.Context(), c, c.common("restore"), highest, time.Minute))
	p.source.write()
	settle()
}

func (p *pair) close() {
	_, err := DisableWrites(p.t.Context(), &process{site: p.source}, time.Minute)
	require.NoError(p.t, err)
}

func TestAppliersEndWithThePromotion(t *testing.T) {
	followingPair(t, func(t *testing.T, p *pair) {
		second := p.standby.startApplier(p.target)
		require.ErrorContains(t, p.applying.wait(), "has taken over")
		require.False(t, p.mustPromote(PromoteOptions{}).Earlier)
		require.NoError(t, second.wait())
		require.ErrorIs(t, p.standby.startApplier(p.target).wait(), ErrPromoted)
		require.True(t, p.mustPromote(PromoteOptions{}).Earlier)
	})
}

func TestWrongClusterOrTargetChangesNothing(t *testing.T) {
	followingPair(t, func(t *testing.T, p *pair) {
		other := p.newSite("other", 1, ring.NewestLevel)
		other.locked(func() { other.store(&record{Key: []byte("own")}) })
		other.startBackup(backup.Retention{}, time.Hour, false)
		settle()
		require.ErrorIs(t, other.startApplier(p.target).wait(), errHasKeys)
		require.ErrorContains(t, other.startApplier(other.target).wait(), "this very cluster")
		_, err := other.promote(p.target, PromoteOptions{})
		require.ErrorContains(t, err, "no standby")
		p.locked(func() { require.Zero(t, other.fence()) })

		require.ErrorContains(t, p.standby.startApplier(other.target).wait(), "follows cluster source")
		_, err = p.standby.promote(other.target, PromoteOptions{})
		require.ErrorContains(t, err, "follows cluster source")
		_, err = EnableWrites(t.Context(), &process{site: p.standby})
		require.ErrorIs(t, err, errIsStandby)
		p.requireFollows()

		p.applying.kill()
		keys := p.standby.has()
		p.locked(func() { p.standby.replaceCoordinators(nil) })
		_, err = p.standby.promote(other.target, PromoteOptions{})
		require.ErrorContains(t, err, "follows cluster source", "the keys know their source")
		require.Equal(t, keys, p.standby.has())
	})
}

// racing is a cluster in which a client writes just before the fence holds.
type racing struct{ *process }

func (r racing) AwaitFence(ctx context.Context, number uint64) ([]string, error) {
	r.locked(func() { r.store(&record{Key: []byte("late")}) })
	return r.process.AwaitFence(ctx, number)
}

func TestKeyThatArrivesWhileTheFenceClosesStays(t *testing.T) {
	followingPair(t, func(t *testing.T, p *pair) {
		c := racing{&process{site: p.newSite("new", 1, ring.NewestLevel)}}
		source, o := c.options("applier", p.target)
		require.ErrorIs(t, Follow(t.Context(), c, source, o), errHasKeys)
		require.False(t, c.obeyed.Closed())
	})
}

func TestLosslessPromotionNeedsASourceThatIsStillReadOnly(t *testing.T) {
	followingPair(t, func(t *testing.T, p *pair) {
		lossless := PromoteOptions{Lossless: true}
		_, err := p.standby.promote(p.target, lossless)
		require.ErrorContains(t, err, "kring readonly on")
		p.requireFollows()

		p.close()
		p.saving.kill()
		opened, err := EnableWrites(t.Context(), &process{site: p.source})
		require.NoError(t, err)
		require.Equal(t, []string{p.target.name}, opened.Behind)
		p.source.write()
		_, err = p.standby.promote(p.target, lossless)
		require.ErrorContains(t, err, "nothing shows that it still is: start its continuous backup")

		p.source.startBackup(backup.Retention{}, time.Hour, false)
		p.close()
		replica := p.target.copy()
		opened, err = EnableWrites(t.Context(), &process{site: p.source})
		require.NoError(t, err)
		require.Empty(t, opened.Behind)
		_, err = p.standby.promote(replica, lossless)
		require.Error(t, err, "a replica of the target may lag")
		_, err = p.standby.promote(p.target, lossless)
		require.ErrorContains(t, err, "kring readonly on")

		p.close()
		pass(time.Minute)
		require.True(t, p.mustPromote(lossless).SourceReadOnly)
		require.Equal(t, p.source.has(), p.standby.has())
		require.NoError(t, p.applying.wait())
	})
}

func TestLeaseOutlastsTheCoordinators(t *testing.T) {
	followingPair(t, func(t *testing.T, p *pair) {
		p.close()
		p.saving.kill()
		p.locked(func() { p.source.replaceCoordinators(nil) })
		_, err := EnableWrites(t.Context(), &process{site: p.source})
		require.NoError(t, err)
		p.source.write()
		_, err = p.standby.promote(p.target, PromoteOptions{Lossless: true})
		require.ErrorContains(t, err, "nothing shows that it still is")
	})
}

func TestClusterWithoutABackupTakesWritesAtOnce(t *testing.T) {
	inWorld(t, 1, func(w *world) {
		c, began := &process{site: w.newSite("source", 2, ring.NewestLevel)}, time.Now()
		_, err := DisableWrites(w.t.Context(), c, time.Minute)
		require.NoError(w.t, err)
		_, err = EnableWrites(w.t.Context(), c)
		require.NoError(w.t, err)
		require.Less(w.t, time.Since(began), time.Second)
	})
}

func TestReadOnlyWaitsForEveryContinuousBackup(t *testing.T) {
	followingPair(t, func(t *testing.T, p *pair) {
		c := &process{site: p.source}
		p.close()
		p.saving.kill()
		_, err := EnableWrites(t.Context(), c)
		require.NoError(t, err)
		_, err = DisableWrites(t.Context(), c, time.Minute)
		require.ErrorContains(t, err, "into source-target has not saved", "the cuts of an earlier fence prove nothing")
	})
}

func TestTargetThatIsDown(t *testing.T) {
	followingPair(t, func(t *testing.T, p *pair) {
		p.target.change(func() { p.target.down = true })
		settle()
		require.Equal(t, errCut.Error(), p.problem())
		p.applying.kill()
		p.standby.startApplier(p.target)
		settle()
		p.target.change(func() { p.target.down = false })
		p.requireFollows()
		require.Empty(t, p.problem())
	})
}

func TestDamagedBackupAfterAGapCostsNoState(t *testing.T) {
	followingPair(t, func(t *testing.T, p *pair) {
		p.applying.kill()
		keys := p.standby.has()
		p.gap()
		damaged := p.target.copy()
		for name, file := range damaged.files {
			if strings.HasPrefix(name, "data-") {
				damaged.files[name] = slices.Concat(make([]byte, len(file)/2), file[len(file)/2:])
			}
		}
		_, err := p.standby.promote(damaged, PromoteOptions{})
		require.ErrorIs(t, err, archive.ErrDamaged)
		require.ErrorContains(t, err, "--abandon")
		require.True(t, p.mustPromote(PromoteOptions{Abandon: true}).Exact)
		require.Equal(t, keys, p.standby.has())
	})
}

func TestOlderCopyOfTheTargetCostsNoKey(t *testing.T) {
	followingPair(t, func(t *testing.T, p *pair) {
		older := p.target.copy()
		p.gap()
		p.requireFollows()
		p.applying.kill()
		keys := p.standby.has()
		p.locked(func() { p.standby.replaceCoordinators(nil) })
		_, err := p.standby.promote(older, PromoteOptions{})
		require.ErrorIs(t, err, readback.ErrTargetTooOld)
		require.True(t, p.mustPromote(PromoteOptions{Abandon: true}).Exact)
		require.Equal(t, keys, p.standby.has())
	})
}

func TestRecoveriesCauseALoadOnlyIfKeysAreLost(t *testing.T) {
	followingPair(t, func(t *testing.T, p *pair) {
		var disks []partitionLog
		p.locked(func() {
			disks = slices.Clone(p.standby.logs)
			p.standby.replaceCoordinators(nil)
			p.standby.restart()
		})
		for range 5 {
			p.requireFollows()
		}
		p.requireLoads(1)
		p.locked(func() { p.standby.setBack(disks, []int{0, 1, 2}, false) })
		settle()
		p.requireFollows()
		p.requireLoads(1)
		p.locked(func() {
			other := (int(ring.PartitionOf([]byte(recordKey), 3)) + 1) % 3
			p.standby.setBack(disks, []int{other}, false)
		})
		p.requireFollows()
		p.requireLoads(2)
		require.Contains(t, p.said(), "has gone back in time")
	})
}

func TestKeysOutvoteCoordinatorsThatHaveForgottenThePromotion(t *testing.T) {
	followingPair(t, func(t *testing.T, p *pair) {
		var saved []byte
		var err error
		p.locked(func() { saved, err = state.Encode(p.standby.state) })
		require.NoError(t, err)
		p.mustPromote(PromoteOptions{})
		p.standby.write()
		keys := p.standby.has()
		p.locked(func() { p.standby.state, err = state.Decode(saved) })
		require.NoError(t, err)
		p.gap()
		require.ErrorIs(t, p.standby.startApplier(p.target).wait(), errPromotionRecorded)
		p.mustPromote(PromoteOptions{})
		require.Equal(t, keys, p.standby.has())
		p.standby.write()
	})
}

func TestHalfAppliedStandbyOpensOnlyIfAbandoned(t *testing.T) {
	followingPair(t, func(t *testing.T, p *pair) {
		p.applying.kill()
		c := &process{site: p.standby}
		s, err := readFenceState(t.Context(), c)
		require.NoError(t, err)
		h, err := takeWriteLease(t.Context(), c, s, ring.FencePromoting)
		require.NoError(t, err)
		old := h.cloneProgress()
		h.updateProgress(func(p *progress) { p.Applying = &readback.SegmentPosition{Segments: 9} })
		require.NoError(t, h.reportProgress(t.Context(), false))
		_, err = c.ReportStandby(t.Context(), &kringv1.NoteStandbyRequest{Number: fenceOf(h.state).Number, Progress: old}) // it arrives late
		require.NoError(t, err)
		_, err = h.release(t.Context(), ring.FenceOpen, false)
		require.ErrorContains(t, err, "not those of one moment")
		_, err = backup.Take(t.Context(), c, reached{p.standby.target, c}, backup.TakeOptions{RunOptions: c.common("backup")})
		require.ErrorContains(t, err, "not those of one moment")
		require.False(t, p.mustPromote(PromoteOptions{Abandon: true}).Exact)
	})
}

func TestApplierOutlastsAKilledPromotion(t *testing.T) {
	followingPair(t, func(t *testing.T, p *pair) {
		c := &process{site: p.standby}
		s, err := readFenceState(t.Context(), c)
		require.NoError(t, err)
		_, err = takeWriteLease(t.Context(), c, s, ring.FencePromoting)
		require.NoError(t, err)
		pass(promotionReportTimeout)
		p.requireFollows()
	})
}

func TestFullStandbyGetsTheDeletesThatFreeIt(t *testing.T) {
	followingPair(t, func(t *testing.T, p *pair) {
		each := func(kind kringv1.BackupRecord_Kind) {
			p.locked(func() {
				for i := range 50 {
					p.source.store(&record{Key: fmt.Append(nil, "big/", i), Kind: kind})
				}
			})
			settle()
		}
		p.locked(func() { p.standby.room = 30 })
		each(kringv1.BackupRecord_KIND_UNSPECIFIED)
		p.source.setToken("shop", nil)
		settle()
		require.Equal(t, errDiskFull.Error(), p.problem())
		p.locked(func() { require.NotContains(t, p.standby.tokens(), "shop") })
		each(kringv1.BackupRecord_KIND_DELETED)
		p.requireFollows()
		p.requireLoads(1)

		each(kringv1.BackupRecord_KIND_UNSPECIFIED)
		_, err := p.standby.promote(p.target, PromoteOptions{})
		require.ErrorContains(t, err, "--abandon")
		require.False(t, p.mustPromote(PromoteOptions{Abandon: true}).Exact)
	})
}

func TestNoRetentionMakesACurrentStandbyLoad(t *testing.T) {
	followingPair(t, func(t *testing.T, p *pair) {
		for _, keep := range []backup.Retention{{Last: 1}, {Within: time.Second}, {Daily: 14}, {Weekly: 1}, {Monthly: 1}} {
			p.saving.kill()
			p.saving = p.source.startBackup(keep, 3*time.Second, false)
			for range 30 {
				p.source.write()
				pass(300 * time.Millisecond)
			}
		}
		p.requireFollows()
		p.requireLoads(1)
	})
}

func TestVersionsOfTheSourceThatComeNearCauseALoad(t *testing.T) {
	followingPair(t, func(t *testing.T, p *pair) {
		var lowest uint64
		p.locked(func() {
			lowest = p.standby.state.Standby.GetProgress().GetLowestVersion()
			l := &p.source.logs[0]
			l.entries = append(l.entries, logEntry{seq: lowest - ring.OverrideGap, fingerprint: 1, epoch: p.source.epoch})
		})
		p.requireFollows()
		p.locked(func() {
			require.Greater(t, p.standby.state.Standby.GetProgress().GetLowestVersion(), lowest+versionMargin/2)
		})
	})
}

func TestMessagesStayBehind(t *testing.T) {
	followingPair(t, func(t *testing.T, p *pair) {
		p.locked(func() { p.source.store(&record{Key: []byte(ownkeys.MessagesPrefix + "m")}) })
		settle()
		require.NotContains(t, p.standby.has(), ownkeys.MessagesPrefix+"m")
	})
}

// dropRecord stops the applier, and leaves the standby as one that has begun below clusterlevel.StandbyRecord.
func (p *pair) dropRecord() {
	p.applying.kill()
	p.locked(func() {
		for _, r := range p.standby.recordKeys() {
			p.standby.store(&record{Key: r.Key, Kind: kringv1.BackupRecord_KIND_DELETED})
		}
		p.standby.state.Standby.Progress.Round = 0
	})
}

func TestStandbyWithoutARecordContinues(t *testing.T) {
	followingPair(t, func(t *testing.T, p *pair) {
		p.dropRecord()
		p.applying = p.standby.startApplier(p.target)
		settle()
		p.applying.kill()
		p.locked(func() { p.standby.replaceCoordinators(nil) })
		p.source.setToken("shop", nil)
		p.standby.startApplier(p.target)
		p.requireFollows()
		p.requireLoads(1)
		p.locked(func() { require.NotContains(t, p.standby.tokens(), "shop") })
	})
}

func TestRebuiltStandbyWithoutARecordKeepsItsKeys(t *testing.T) {
	followingPair(t, func(t *testing.T, p *pair) {
		p.dropRecord()
		keys := p.standby.has()
		p.locked(func() { p.standby.replaceCoordinators(nil) })
		p.source.write()
		p.standby.startApplier(p.target)
		settle()
		require.Equal(t, errNoRecord.Error(), p.problem())
		require.False(t, p.mustPromote(PromoteOptions{Abandon: true}).Exact)
		require.Equal(t, keys, p.standby.has())
	})
}

func TestTokensFollowAndOwnOnesStay(t *testing.T) {
	followingPair(t, func(t *testing.T, p *pair) {
		has := func(want ...string) {
			t.Helper()
			settle()
			p.locked(func() { require.Equal(t, want, p.standby.tokens()) })
		}
		p.standby.setToken("root", token("root", "own"))
		p.standby.setToken("anonymous", nil)
		for name, secret := range map[string]string{"alias": "own", "old": "2", "root": "3", "reports": "4"} {
			p.source.setToken(name, token(name, secret))
		}
		has("old", "reports", "root", "shop")
		p.standby.setToken("shop", token("shop", "changed here"))
		p.standby.setToken("reports", nil)
		for _, name := range []string{"alias", "old", "shop"} {
			p.source.setToken(name, nil)
		}
		has("root", "shop")
		p.source.setToken("reports", token("reports", "a new secret"))
		has("reports", "root", "shop")
		result := p.mustPromote(PromoteOptions{})
		require.Equal(t, [2][]string{{"reports"}, {"root"}}, [2][]string{result.Tokens, result.Clashing})
		require.False(t, result.TokensStale)
	})
}

func TestPromotionWarnsIfTheTokensNoLongerFollow(t *testing.T) {
	followingPair(t, func(t *testing.T, p *pair) {
		p.saving.kill()
		p.source.startBackup(backup.Retention{}, time.Hour, true)
		settle()
		require.True(t, p.mustPromote(PromoteOptions{}).TokensStale)
	})
}

func TestIdleStandbyListsRarely(t *testing.T) {
	followingPair(t, func(t *testing.T, p *pair) {
		pass(idleAfter)
		p.target.change(func() { p.target.listings = map[*process]int{} })
		pass(10 * time.Minute)
		p.target.change(func() { require.LessOrEqual(t, 6*p.target.listings[p.applying.process], 3500, "in an hour") })
		p.source.write()
		pass(4 * time.Second)
		require.Equal(t, p.source.has(), p.standby.has())
	})
}

func FuzzRecord(f *testing.F) {
	f.Add([]byte{0x0a, 2, 0x58, 1, 0x12, 1, 1}, []byte{0x0a, 2, 0x58, 1})
	f.Fuzz(func(t *testing.T, whole, stamp []byte) {
		e, err := parseStoredState([]*record{{Key: []byte(recordKey), Value: whole}, {Key: stampKey(stampPrefixes(1)[0], 1), Value: stamp}}, 1, standbyIdentity{})
		if err != nil {
			return
		}
		if v := e.reconcile(new(progress), new(kringv1.FenceState)); v.reloadReason != "" {
			require.Nil(t, v.Applied)
		}
	})
}

func TestApplierRefusesAClusterBelowTheFloor(t *testing.T) {
	followingPair(t, func(t *testing.T, p *pair) {
		old := p.newSite("old", 1, clusterlevel.Floor-1)
		require.ErrorContains(t, old.startApplier(p.target).wait(), "upgrade the cluster")
		p.locked(func() { require.Zero(t, old.fence()) })
	})
}
