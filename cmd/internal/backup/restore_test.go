package backup

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/backup/archive"
	"github.com/kringdb/kring/cmd/internal/backup/readback"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

func restoringAll() readback.RestoreOptions {
	return readback.RestoreOptions{RunOptions: quiet, Versions: readback.VersionsAuto, Timeout: time.Hour, BatchKeys: 4}
}

func TestRestoreCutOffAtEveryCall(t *testing.T) {
	c, from := backedUp(t)
	for calls := 0; ; calls++ {
		into := newModel("source", 7, 1)
		into.arm(calls)
		_, err := readback.Restore(t.Context(), into, from, restoringAll())
		if err == nil {
			return
		}
		require.ErrorIs(t, err, errCut)
		if len(into.values()) > 0 {
			require.ErrorContains(t, err, "Run the same command again")
			require.Len(t, into.notes, 1)
		}
		into.armed = false
		_, err = readback.Restore(t.Context(), into, from, restoringAll())
		require.NoError(t, err, "after %d calls", calls)
		require.Equal(t, c.values(), into.values())
		require.Empty(t, into.notes)
	}
}

func TestResume(t *testing.T) {
	c, from := backedUp(t)
	half := func() *model {
		into, o := newModel("source", 2, 1), restoringAll()
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		o.Progress = func(phase string, done, total int64) {
			if phase == "restoring" && done > total/3 {
				cancel()
			}
		}
		_, err := readback.Restore(ctx, into, from, o)
		require.ErrorContains(t, err, "not complete")
		return into
	}
	resumed, emptied, abandoned, old := half(), half(), half(), c.values()
	c.churn(50)
	take(t, c, from)

	written := len(resumed.values())
	result, err := readback.Restore(t.Context(), resumed, from, restoringAll())
	require.NoError(t, err)
	require.Equal(t, old, resumed.values(), "the restore keeps its backup although there is a newer one")
	require.EqualValues(t, [2]int{written, len(old) - written}, [2]int{int(result.Earlier + result.Kept), int(result.Written)})
	require.Positive(t, result.Earlier)

	for key := range emptied.values() {
		emptied.delete(key)
	}
	_, err = readback.Restore(t.Context(), emptied, from, restoringAll())
	require.NoError(t, err)
	require.Equal(t, old, emptied.values(), "the earlier run may only be slow")

	o := restoringAll()
	o.Merge, o.Overwrite = true, true
	_, err = readback.Restore(t.Context(), abandoned, from, o)
	require.ErrorContains(t, err, "--abandon")
	_, err = readback.Abandon(t.Context(), abandoned, nil, quiet.Notify)
	require.NoError(t, err)
	_, err = readback.Restore(t.Context(), abandoned, from, o)
	require.NoError(t, err)
}

func TestExpiry(t *testing.T) {
	c, from, into := newModel("source", 1, 1), newMemory(), newModel("source", 1, 1)
	c.write(&record{Key: []byte("k"), Attributes: &kringv1.Attributes{ExpiresUnixMillis: uint64(c.millis + 24*3600_000)}})
	take(t, c, from)
	o := restoringAll()
	result, err := readback.Restore(t.Context(), into, from, o)
	require.NoError(t, err)
	require.EqualValues(t, 1, result.Expired)
	require.Empty(t, into.values())
	o.ExtendTTL = true
	_, err = readback.Restore(t.Context(), into, from, o)
	require.NoError(t, err)
	require.WithinDuration(t, time.Now().Add(24*time.Hour), time.UnixMilli(int64(into.logs[0].entries[0].Attributes.ExpiresUnixMillis)), time.Hour)
}

func TestVersionsOfAnotherClusterWithKeys(t *testing.T) {
	_, from := backedUp(t)
	for versions, raised := range map[string]bool{readback.VersionsAuto: false, readback.VersionsKeep: false, readback.VersionsRaise: true} {
		into, o := newModel("other", 2, 1), restoringAll()
		into.put("own", "1")
		o.Merge, o.Versions = true, versions
		_, err := readback.Restore(t.Context(), into, from, o)
		require.Equal(t, versions == readback.VersionsAuto, err != nil, err)
		for _, l := range into.logs {
			require.Equal(t, raised, l.last() > ring.OverrideGap, versions)
		}
	}
}

func TestRestoreRefuses(t *testing.T) {
	_, from := backedUp(t)
	for text, change := range map[string]func(*readback.RestoreOptions){
		"the oldest is of":            func(o *readback.RestoreOptions) { o.At = time.Unix(1, 0) },
		"has no keys with the prefix": func(o *readback.RestoreOptions) { o.Prefix = []byte("x") },
		"with --to-prefix, the key":   func(o *readback.RestoreOptions) { o.ToPrefix = make([]byte, ring.MaxKeyBytes-3) },
	} {
		into, o := newModel("source", 2, 1), restoringAll()
		change(&o)
		_, err := readback.Restore(t.Context(), into, from, o)
		require.ErrorContains(t, err, text)
		require.Empty(t, into.values())
	}
}

// TestResumeNamesItsBackup: an age in --at selects a later backup as time passes, so the same command cannot resume.
func TestResumeNamesItsBackup(t *testing.T) {
	c, from := backedUp(t)
	into, o, moment := newModel("source", 2, 1), restoringAll(), time.UnixMilli(c.millis)
	o.At = moment.Add(time.Millisecond)
	err := interruptRestore(t, into, from, o)
	require.ErrorContains(t, err, "--at "+archive.FormatMoment(moment))
	require.ErrorContains(t, err, fmt.Sprintf("this run has written at least %d keys", len(into.values())))

	o.At = take(t, c, from).Moment
	_, err = readback.Restore(t.Context(), into, from, o)
	require.ErrorContains(t, err, "--at "+archive.FormatMoment(moment))

	_, other := backedUp(t)
	take(t, c, other)
	delete(other.files, archive.ManifestName(moment))
	_, err = readback.Restore(t.Context(), into, other, restoringAll())
	require.ErrorContains(t, err, "memory does not have that backup")

	o.At = moment
	_, err = readback.Restore(t.Context(), into, from, o)
	require.NoError(t, err)
	require.Equal(t, c.values(), into.values())
}

// withoutAdmin is a cluster as a token sees it that may only write.
type withoutAdmin struct{ *model }

func (withoutAdmin) RaiseVersions(context.Context, *kringv1.RaiseVersionsRequest) error {
	return errCut
}

func TestRaiseNamesWhatItNeeds(t *testing.T) {
	_, from := backedUp(t)
	_, err := readback.Restore(t.Context(), withoutAdmin{newModel("other", 2, 1)}, from, restoringAll())
	require.ErrorContains(t, err, "needs an administrator and all nodes")
}

func TestResumeChecksWhatItSkips(t *testing.T) {
	c, from := backedUp(t)
	for _, overwrite := range []bool{false, true} {
		into, o := newModel("source", 2, 1), restoringAll()
		o.Merge, o.Overwrite = true, overwrite
		require.Error(t, interruptRestore(t, into, from, o))
		for key := range into.values() {
			into.delete(key)
			if overwrite {
				into.put(key, "wrong")
			}
		}
		into.put("z", "by the application")
		_, err := readback.Restore(t.Context(), into, from, o)
		require.NoError(t, err)
		into.delete("z")
		require.Equal(t, c.values(), into.values())
	}
}

func TestRestoredClusterContinuesTheTarget(t *testing.T) {
	old, to := backedUp(t)
	restore := func(id string, prefix string) *model {
		into, o := newModel(id, 4, 2), restoringAll()
		into.millis, o.Prefix, o.ToPrefix = old.millis+60_000, []byte(prefix), []byte(prefix)
		result, err := readback.Restore(t.Context(), into, to, o)
		require.NoError(t, err)
		require.Equal(t, prefix == "", result.Continues)
		return into
	}
	rehearsal := restore("rehearsal", "")
	take(t, old, to)
	partial, successor := restore("partial", "a/"), restore("successor", "")
	refuses := func(c *model) {
		_, err := Take(t.Context(), c, to, taking())
		require.ErrorContains(t, err, "--take-over", c.id)
	}
	refuses(rehearsal)
	refuses(partial)
	require.Equal(t, "full", take(t, successor, to).Kind)
	require.Equal(t, "incremental", take(t, successor, to).Kind)
	refuses(old)
	o := taking()
	o.TakeOver = true
	taken, err := Take(t.Context(), partial, to, o)
	require.NoError(t, err)
	require.Equal(t, "full", taken.Kind)
}

func TestWrongClocks(t *testing.T) {
	c, to := newModel("source", 2, 1), newMemory()
	backUp := func(value string, at time.Time) time.Time {
		c.put("k", value)
		c.millis = at.UnixMilli()
		taken := take(t, c, to)
		require.WithinDuration(t, at, taken.Moment, time.Minute)
		return taken.Moment
	}
	restored := func(at time.Time) string {
		into, o := newModel("source", 1, 1), restoringAll()
		o.At = at
		if _, err := readback.Restore(t.Context(), into, to, o); err != nil {
			return err.Error()
		}
		return into.values()["k"]
	}
	now := time.Now()
	backUp("first", now.Add(-5*time.Hour))
	ahead := backUp("ahead", now.AddDate(0, 1, 0))
	for i := range 2 * archive.MaxNearbyManifests {
		backUp("corrected", now.Add(-3*time.Hour+time.Duration(i)*time.Minute))
	}
	require.Equal(t, "corrected", restored(time.Time{}))
	require.Equal(t, "corrected", restored(now.Add(-time.Hour)))
	require.Equal(t, "first", restored(now.Add(-4*time.Hour)))
	require.Equal(t, "ahead", restored(ahead))
	require.Contains(t, restored(now.Add(time.Hour)), "lies in the future")
	infos, err := readback.List(t.Context(), to, quiet)
	require.NoError(t, err)
	for i, info := range infos {
		require.Equal(t, i == 1, info.Misdated, i)
	}

	refused := archive.ManifestName(ahead.Add(time.Millisecond))
	const barrier = `{"format":2,"barrier":"the backups in this target were not taken in the order of their names"}`
	to.files[refused] = []byte(barrier) // as earlier releases wrote it
	require.Equal(t, "corrected", restored(time.Time{}))

	_, err = Prune(t.Context(), c, to, quiet, Retention{Last: 2}, false)
	require.NoError(t, err)
	require.NotContains(t, to.files, archive.ManifestName(ahead))
	backUp("corrected", now.Add(-2*time.Hour))
	require.NotContains(t, to.files, refused)
	backUp("behind", now.AddDate(-10, 0, 0))
	require.Equal(t, "behind", restored(time.Time{}))
	require.Contains(t, restored(now.Add(-time.Hour)), "a clock was wrong")
}
