package backup

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/backup/readback"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

func TestOnlyAMergeLeavesItsRangeOpen(t *testing.T) {
	_, to := backedUp(t)
	for _, merge := range []bool{false, true} {
		into, o := newModel("source", 2, 1), restoringAll()
		o.Merge = merge
		into.between = func() { require.Equal(t, !merge, into.notes[""].GetClosed()) }
		_, err := readback.Restore(t.Context(), into, to, o)
		require.NoError(t, err)
		require.Empty(t, into.notes)
	}
}

func TestWriteJustBeforeTheRangeClosesEndsTheRestore(t *testing.T) {
	_, to := backedUp(t)
	into := newModel("source", 2, 1)
	into.beforeFence = func() { into.put("counter", "1") }
	_, err := readback.Restore(t.Context(), into, to, restoringAll())
	require.ErrorContains(t, err, "the cluster has keys")
	require.Equal(t, map[string]string{"counter": "1"}, into.values())
	require.Empty(t, into.notes, "the range is open again")
}

// Below the level of owners, the nodes still take the writes of a run that has lost its range.
func TestAbandonedRestoreWithoutAnOwnerFails(t *testing.T) {
	_, to := backedUp(t)
	into := newModel("source", 2, 1)
	into.between = func() { clear(into.notes) }
	_, err := readback.Restore(t.Context(), into, to, restoringAll())
	require.ErrorContains(t, err, "an operator has abandoned it")
}

func TestClosedRangeStopsOverlappingRestoresAndWholeBackups(t *testing.T) {
	_, to := backedUp(t)
	restore := func(closed, prefix string) (*model, error) {
		into, o := newModel("source", 2, 1), restoringAll()
		into.notes[closed] = &kringv1.RestoreNote{ToPrefix: []byte(closed), Closed: true}
		o.Prefix, o.ToPrefix = []byte(prefix), []byte(prefix)
		_, err := readback.Restore(t.Context(), into, to, o)
		return into, err
	}
	_, err := restore("a/", "")
	require.ErrorContains(t, err, "kring restore --abandon --to-prefix a/")
	allClosed, err := restore("", "a/")
	require.ErrorContains(t, err, "overlaps")
	partClosed, err := restore("b/", "a/")
	require.NoError(t, err)

	_, err = Take(t.Context(), allClosed, newMemory(), taking())
	require.ErrorContains(t, err, "keys are missing")
	_, err = Take(t.Context(), partClosed, newMemory(), taking())
	require.NoError(t, err)
}

func TestClosedRangeWithKeysOfAnUnknownBackupIsNotCompleted(t *testing.T) {
	c, to := backedUp(t)
	into, o := newModel("source", 2, 1), restoringAll()
	o.At, o.Prefix, o.ToPrefix = take(t, c, to).Moment, []byte("a/"), []byte("a/")
	into.put("a/other", "of another backup")
	into.notes["a/"] = &kringv1.RestoreNote{ToPrefix: o.ToPrefix, Closed: true}
	for _, overwrite := range []bool{true, false} {
		o.Merge, o.Overwrite = overwrite, overwrite
		_, err := readback.Restore(t.Context(), into, to, o)
		require.ErrorContains(t, err, "kring restore --abandon --to-prefix a/\nkring del --prefix a/")
		require.Len(t, into.values(), 1)
		require.True(t, into.notes["a/"].GetClosed())
	}

	_, err := readback.Abandon(t.Context(), into, o.ToPrefix, quiet.Notify)
	require.NoError(t, err)
	into.delete("a/other")
	_, err = readback.Restore(t.Context(), into, to, o)
	require.NoError(t, err)
	require.Equal(t, below(c.values(), "a/"), into.values())
}

func TestMergeThatOnlyTheNodesRememberResumesWithAt(t *testing.T) {
	c, to := backedUp(t)
	into, o := newModel("source", 2, 1), restoringAll()
	o.Merge = true
	require.Error(t, interruptRestore(t, into, to, o))
	moment := into.notes[""].GetMomentUnixMillis()
	into.notes[""] = &kringv1.RestoreNote{Inherited: true}
	_, err := readback.Restore(t.Context(), into, to, o)
	require.ErrorContains(t, err, "give its moment in --at")
	o.At = time.UnixMilli(moment)
	_, err = readback.Restore(t.Context(), into, to, o)
	require.NoError(t, err)
	require.Equal(t, c.values(), into.values())
	require.Empty(t, into.notes)
}

func TestDryRunIgnoresAnOverlappingMerge(t *testing.T) {
	c, to := backedUp(t)
	o := restoringAll()
	o.Merge, o.Overwrite = true, true
	c.notes["a/"] = &kringv1.RestoreNote{ToPrefix: []byte("a/"), MomentUnixMillis: 1}
	_, err := readback.Restore(t.Context(), c, to, o)
	require.ErrorContains(t, err, "overlaps")
	o.DryRun = true
	_, err = readback.Restore(t.Context(), c, to, o)
	require.NoError(t, err)
	c.notes["a/"].Closed = true
	_, err = readback.Restore(t.Context(), c, to, o)
	require.ErrorContains(t, err, "overlaps")
}
