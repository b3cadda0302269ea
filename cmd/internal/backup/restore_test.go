package backup

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

func restoringAll() RestoreOptions {
	return RestoreOptions{Common: quiet, Versions: VersionsAuto, Timeout: time.Hour, batchKeys: 4}
}

func TestRestoreCutOffAtEveryCall(t *testing.T) {
	c, from := backedUp(t)
	for calls := 0; ; calls++ {
		into := newModel("source", 7, 1)
		into.arm(calls)
		_, err := Restore(t.Context(), into, from, restoringAll())
		if err == nil {
			return
		}
		if require.ErrorIs(t, err, errCut); len(into.values()) > 0 {
			require.ErrorContains(t, err, "Run the same command again")
			require.Len(t, into.notes, 1)
		}
		into.armed = false
		_, err = Restore(t.Context(), into, from, restoringAll())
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
		_, err := Restore(ctx, into, from, o)
		require.ErrorContains(t, err, "not complete")
		return into
	}
	resumed, emptied, abandoned, old := half(), half(), half(), c.values()
	c.churn(50)
	take(t, c, from)

	_, err := Restore(t.Context(), resumed, from, restoringAll())
	require.NoError(t, err)
	require.Equal(t, old, resumed.values(), "the restore keeps its backup although there is a newer one")
	require.Equal(t, len(old), resumed.restored, "no key is sent twice")

	for key := range emptied.values() {
		emptied.delete(key)
	}
	_, err = Restore(t.Context(), emptied, from, restoringAll())
	require.NoError(t, err)
	require.Equal(t, c.values(), emptied.values())

	o := restoringAll()
	o.Merge, o.Overwrite = true, true
	_, err = Restore(t.Context(), abandoned, from, o)
	require.ErrorContains(t, err, "--abandon")
	_, err = Abandon(t.Context(), abandoned, nil)
	require.NoError(t, err)
	_, err = Restore(t.Context(), abandoned, from, o)
	require.NoError(t, err)
}

func TestExpiry(t *testing.T) {
	c, from, into := newModel("source", 1, 1), newMemory(), newModel("source", 1, 1)
	c.write(&record{Key: []byte("k"), Attributes: &kringv1.Attributes{ExpiresUnixMillis: uint64(c.millis + 24*3600_000)}})
	take(t, c, from)
	o := restoringAll()
	result, err := Restore(t.Context(), into, from, o)
	require.NoError(t, err)
	require.EqualValues(t, 1, result.Expired)
	require.Empty(t, into.values())
	o.ExtendTTL = true
	_, err = Restore(t.Context(), into, from, o)
	require.NoError(t, err)
	require.WithinDuration(t, time.Now().Add(24*time.Hour), time.UnixMilli(int64(into.logs[0].entries[0].Attributes.ExpiresUnixMillis)), time.Hour)
}

func TestVersionsOfAnotherClusterWithKeys(t *testing.T) {
	_, from := backedUp(t)
	for versions, raised := range map[string]bool{VersionsAuto: false, VersionsKeep: false, VersionsRaise: true} {
		into, o := newModel("other", 2, 1), restoringAll()
		into.put("own", "1")
		o.Merge, o.Versions = true, versions
		_, err := Restore(t.Context(), into, from, o)
		require.Equal(t, versions == VersionsAuto, err != nil, err)
		for _, l := range into.logs {
			require.Equal(t, raised, l.last() > ring.OverrideGap, versions)
		}
	}
}

func TestRestoreRefuses(t *testing.T) {
	_, from := backedUp(t)
	for text, change := range map[string]func(*RestoreOptions){
		"the oldest is of":            func(o *RestoreOptions) { o.At = time.Unix(1, 0) },
		"has no keys with the prefix": func(o *RestoreOptions) { o.Prefix = []byte("x") },
		"with --to-prefix, the key":   func(o *RestoreOptions) { o.ToPrefix = make([]byte, ring.MaxKeyBytes-3) },
	} {
		into, o := newModel("source", 2, 1), restoringAll()
		change(&o)
		_, err := Restore(t.Context(), into, from, o)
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
	require.ErrorContains(t, err, "--at "+Stamp(moment))
	require.ErrorContains(t, err, fmt.Sprintf("this run has written at least %d keys", len(into.values())))

	o.At = take(t, c, from).Moment
	_, err = Restore(t.Context(), into, from, o)
	require.ErrorContains(t, err, "--at "+Stamp(moment))

	_, other := backedUp(t)
	take(t, c, other)
	delete(other.files, manifestName(moment))
	_, err = Restore(t.Context(), into, other, restoringAll())
	require.ErrorContains(t, err, "memory does not have that backup")

	o.At = moment
	_, err = Restore(t.Context(), into, from, o)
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
	_, err := Restore(t.Context(), withoutAdmin{newModel("other", 2, 1)}, from, restoringAll())
	require.ErrorContains(t, err, "needs an administrator and all nodes")
}
