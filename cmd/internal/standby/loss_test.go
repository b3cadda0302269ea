package standby

import (
	"context"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/kringdb/kring/cmd/internal/backup"
	"github.com/kringdb/kring/cmd/internal/backup/readback"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// lose drops all keys of the source, as kring recover --accept-empty does. It returns them.
func (p *pair) lose() map[string]string {
	keys := p.source.has()
	p.locked(func() { p.source.setBack(make([]partitionLog, len(p.source.logs)), []int{0, 1, 2, 3, 4}, true) })
	return keys
}

// printedRelease returns the moment of the first release command in a text.
func (p *pair) printedRelease(text string) time.Time {
	words := releaseCommand.FindStringSubmatch(text)
	require.NotNil(p.t, words)
	moment, err := time.Parse(time.RFC3339, words[2])
	require.NoError(p.t, err)
	return moment
}

func (p *pair) release(moment time.Time) {
	c := &process{site: p.source}
	_, err := backup.Release(p.t.Context(), nil, reached{p.target, c}, c.common("release"), moment)
	require.NoError(p.t, err)
}

func TestStandbyThatIsBehindStopsAtTheLastMomentBeforeALoss(t *testing.T) {
	followingPair(t, func(t *testing.T, p *pair) {
		p.applying.kill()
		p.source.write()
		settle()
		keys := p.lose()
		settle()
		p.standby.startApplier(p.target)
		settle()
		require.Equal(t, keys, p.standby.has())
		require.Contains(t, p.problem(), "a forced recovery")
		require.Contains(t, p.said(), "\nkring restore source-target --promote --abandon")
		_, err := p.standby.promote(p.target, PromoteOptions{})
		require.ErrorContains(t, err, "a forced recovery", "the target has newer moments")
		result := p.mustPromote(PromoteOptions{Abandon: true})
		require.True(t, result.Exact)
		require.Contains(t, result.Problem, "a forced recovery")
		require.Equal(t, keys, p.standby.has())
	})
}

func TestStandbyFollowsAReleasedLoss(t *testing.T) {
	for name, recorded := range map[string]bool{"recorded": true, "in a new target": false} {
		t.Run(name, func(t *testing.T) {
			followingPair(t, func(t *testing.T, p *pair) {
				p.saving.kill()
				keys := p.lose()
				if !recorded {
					p.target.change(func() { clear(p.target.files) })
				}
				p.source.startBackup(backup.Retention{Last: 1}, time.Hour, false)
				pass(targetReplicationTimeout + time.Minute)
				require.Equal(t, keys, p.standby.has())

				late := p.newSite("late", 2, ring.NewestLevel)
				late.startApplier(p.target)
				p.gap()
				settle()
				require.Equal(t, p.source.has(), late.has(), "a standby that began after the loss does not stop")
				require.Equal(t, keys, p.standby.has())
				p.release(p.printedRelease(p.said()))
				p.requireFollows()
			})
		})
	}
}

// The target records the loss at its own last moment, but the standby has loaded a later backup, which the target has lost.
func TestStandbyThatIsAheadOfTheTargetNeedsItsOwnRelease(t *testing.T) {
	followingPair(t, func(t *testing.T, p *pair) {
		old := p.target.copy()
		p.gap()
		p.requireFollows()
		p.saving.kill()
		p.target.change(func() { p.target.files = old.files })
		settle()
		keys, recovered := p.lose(), time.Now()
		p.source.startBackup(backup.Retention{}, time.Hour, false)
		pass(targetReplicationTimeout + time.Minute)
		before := p.said()
		for _, moment := range []time.Time{recovered, recovered, p.printedRelease(before)} {
			p.release(moment)
			pass(2 * warnInterval)
			require.Equal(t, keys, p.standby.has())
		}
		_, advice, _ := strings.Cut(strings.TrimPrefix(p.said(), before), "first back this standby up")
		p.release(p.printedRelease(advice))
		p.requireFollows()
	})
}

func TestManifestThatArrivesBeforeItsSegmentsCausesNoLoad(t *testing.T) {
	slowtest.Mark(t)
	for name, late := range map[string]string{"segments": "stream/", "segments and markers": "stream"} {
		t.Run(name, func(t *testing.T) {
			followingPair(t, func(t *testing.T, p *pair) {
				replica := p.target.copy()
				copyAllBut := func(prefix string) {
					files := p.target.copy().files
					maps.DeleteFunc(files, func(name string, _ []byte) bool { return strings.HasPrefix(name, prefix) })
					replica.change(func() { maps.Copy(replica.files, files) })
				}
				p.standby.startApplier(replica)
				p.saving.kill()
				p.source.startBackup(backup.Retention{}, 4*time.Second, false)
				for _, delay := range []time.Duration{0, 0, 0, 15 * time.Minute, targetReplicationTimeout + 2*time.Minute} {
					p.requireLoads(1)
					for range 20 {
						p.source.write()
						pass(time.Second)
						copyAllBut(late)
					}
					pass(delay)
					settle()
					copyAllBut("nothing")
					settle()
					require.Equal(t, p.source.has(), p.standby.has())
				}
				p.locked(func() { require.Greater(t, p.standby.loads, 1, "segments that stay away are a gap") })
			})
		})
	}
}

// rolledBack is a cluster whose nodes start with older disks when a load first looks for surplus keys.
type rolledBack struct {
	*process
	disks []partitionLog
}

func (r rolledBack) ReadPage(ctx context.Context, req *kringv1.ReadPageRequest) (*kringv1.ReadPageResponse, error) {
	first := false
	r.locked(func() {
		if first = r.losses == 0; first {
			r.setBack(r.disks, []int{0, 1, 2}, false)
		}
	})
	if first {
		return nil, errCut
	}
	return r.process.ReadPage(ctx, req)
}

func (r rolledBack) ApplyChanges(ctx context.Context, req *kringv1.ApplyChangesRequest) error {
	r.locked(func() {
		if r.read != r.losses {
			r.failf("the applier writes to older disks, and has not read their record")
		}
	})
	return r.process.ApplyChanges(ctx, req)
}

// Deletes on the older disks would leave their stamps valid, although keys are missing.
func TestInterruptedLoadChecksForARecovery(t *testing.T) {
	followingPair(t, func(t *testing.T, p *pair) {
		p.applying.kill()
		p.gap()
		c := rolledBack{process: &process{site: p.standby}}
		p.locked(func() { c.disks = slices.Clone(p.standby.logs) })
		source, o := c.options("applier", p.target)
		p.standby.start(c.process, func(ctx context.Context) error { return Follow(ctx, c, source, o) })
		p.requireFollows()
		p.locked(func() { require.Equal(t, 1, p.standby.losses) })
	})
}

func TestFutureStandbyIsClosedBeforeTheFirstBackup(t *testing.T) {
	inWorld(t, 1, func(w *world) {
		source, standby := w.newSite("source", 2, ring.NewestLevel), w.newSite("standby", 2, ring.NewestLevel)
		source.write()
		standby.startApplier(source.target)
		pass(time.Minute)
		w.locked(func() { require.False(w.t, standby.churn()) })
		require.ErrorIs(w.t, source.startApplier(standby.target).wait(), errHasKeys)
		source.write()

		source.target.change(func() { source.target.files["streamer"] = nil })
		pass(2 * time.Minute)
		source.startBackup(backup.Retention{}, time.Hour, false)
		settle()
		require.Equal(w.t, source.has(), standby.has())
	})
}

func TestRecordOfAnotherClusterCountsForNothing(t *testing.T) {
	for name, id := range map[string]string{"named": "source", "of an older release": ""} {
		t.Run(name, func(t *testing.T) {
			followingPair(t, func(t *testing.T, p *pair) {
				p.dropRecord()
				value, err := proto.Marshal(&kringv1.StandbyRecord{
					Progress: &progress{Source: "earlier", Round: 70}, Stamps: make([]uint64, 5), Promoted: true, ClusterId: id,
				})
				require.NoError(t, err)
				p.locked(func() {
					p.standby.store(&record{Key: []byte(recordKey), Value: value})
					p.standby.store(&record{Key: stampKey(stampPrefixes(3)[0], 70), Value: value})
				})
				p.standby.startApplier(p.target)
				p.requireFollows()
				p.requireFollows()
				p.requireLoads(1)
			})
		})
	}
}

func TestRestoreOfAStandbysBackupNamesTheMomentOfItsKeys(t *testing.T) {
	followingPair(t, func(t *testing.T, p *pair) {
		p.saving.kill()
		stalled := time.Now()
		pass(time.Hour)
		c := &process{site: p.standby}
		taken, err := backup.Take(t.Context(), c, reached{p.standby.target, c}, backup.TakeOptions{RunOptions: c.common("backup")})
		require.NoError(t, err)
		o := readback.RestoreOptions{RunOptions: c.common("restore"), At: taken.Moment, Merge: true, DryRun: true, Versions: readback.VersionsKeep}
		result, err := readback.Restore(t.Context(), counting{c}, reached{p.standby.target, c}, o)
		require.NoError(t, err)
		require.WithinDuration(t, stalled, result.Moment, 20*time.Second)
		require.Equal(t, taken.Moment, result.Saved)
		o.FailOnGap = true
		_, err = readback.Restore(t.Context(), counting{c}, reached{p.standby.target, c}, o)
		require.ErrorContains(t, err, "writes of that time are missing")
	})
}

// counting is a cluster for the dry run of a restore.
type counting struct{ *process }

func (c counting) HasKeysAfterFence(ctx context.Context, prefix []byte, _ uint64) (bool, error) {
	return c.HasKeys(ctx, prefix)
}

func (counting) RestoreKeys(context.Context, *kringv1.RestoreKeysRequest) (*kringv1.RestoreKeysResponse, error) {
	return new(kringv1.RestoreKeysResponse), nil
}
