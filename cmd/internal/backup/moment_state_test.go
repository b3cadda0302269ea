package backup

import (
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/kringdb/kring/cmd/internal/backup/archive"
	"github.com/kringdb/kring/cmd/internal/backup/readback"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/role/restoring"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// savedIn names the field of archive.SavedSettings that has each kind of a cluster's state.
var savedIn = map[string]string{
	"access": "Access", "rebalance": "Limits", "default_ttls": "DefaultTTLs", "restoring": "Closed",
	"partitions": "Cluster", "replicas": "Cluster", "min_in_sync": "Cluster", "group_size": "Cluster",
}

// ownState is the state that describes one cluster's members, history or role, and means nothing in another one.
const ownState = `format table member_since partition_changed_unix_millis partition_short_unix_millis retired_stores
	operations operation_tokens member_overrides events operations_version leaving_coordinators restored backups
	sidelining weights standby decisions intents intent_inputs
	cluster_id level primary_zones fence revision number mode holder promoted loading`

func TestEveryKindOfClusterStateIsSavedOrOwn(t *testing.T) {
	for _, m := range []proto.Message{new(kringv1.CoordinatorSnapshot), new(kringv1.Settings), new(kringv1.Fence)} {
		for fields, i := m.ProtoReflect().Descriptor().Fields(), 0; i < fields.Len(); i++ {
			name := string(fields.Get(i).Name())
			_, saved := reflect.TypeFor[archive.SavedSettings]().FieldByName(savedIn[name])
			require.True(t, saved || slices.Contains(strings.Fields(ownState), name),
				"add %s to archive.SavedSettings and to savedIn, or list it in ownState", fields.Get(i).FullName())
		}
	}
}

func TestBackupsAndSegmentsHaveAllSettingsOfTheirMoment(t *testing.T) {
	old := newControl("before")
	s := startStream(t, func(o *ContinuousOptions) { o.Control = old })
	s.seconds(1)
	tail := readback.NewTail(s.to, quiet)
	base, err := tail.Base(t.Context(), time.Time{}, time.Time{})
	require.NoError(t, err)

	old.list, old.limits, old.settings.Replicas = newControl("after").list, api.Limits{Transfers: 7}, 5
	s.readLastSettings(t.Context())
	s.c.defaultTTLs = []*kringv1.DefaultTTL{{Prefix: []byte("a/"), Millis: 1000}}
	s.c.notes["b/"] = &kringv1.RestoreNote{ToPrefix: []byte("b/"), Closed: true}
	s.cut()
	ofSegments := base.Settings
	from := readback.ReaderState{Cluster: base.Cluster, Applied: base.Position}
	_, err = tail.Follow(t.Context(), from, func(step *readback.Step) error {
		ofSegments = ofSegments.Then(step.Settings)
		return nil
	})
	require.NoError(t, err)
	require.NoError(t, s.takeBackup(t.Context()))
	next, err := tail.Base(t.Context(), time.Time{}, time.Time{})
	require.NoError(t, err)

	for field, before := range reflect.ValueOf(*base.Settings).Fields() {
		if field.Tag.Get("json") == "-" || field.Name == "Open" { // that is the absence of Access
			continue
		}
		value := func(s *archive.SavedSettings) any { return reflect.ValueOf(*s).FieldByName(field.Name).Interface() }
		require.NotEqual(t, before.Interface(), value(ofSegments), "no segment has the change of %s", field.Name)
		require.Equal(t, value(ofSegments), value(next.Settings), field.Name)
		require.Equal(t, value(ofSegments), value(ofSegments.Then(&archive.SavedSettings{Closed: ofSegments.Closed})),
			"a segment that does not know %s must keep it", field.Name)
	}
}

func TestRestoredSecondHasItsDefaultTTLs(t *testing.T) {
	old := newControl()
	s := startStream(t, func(o *ContinuousOptions) { o.Control = old })
	s.c.defaultTTLs = []*kringv1.DefaultTTL{{Prefix: []byte("a/"), Millis: 1000}}
	with := s.cut()
	s.c.defaultTTLs = []*kringv1.DefaultTTL{}
	without := s.cut()
	for at, want := range map[time.Time][]api.DefaultTTL{with: {{Prefix: "a/", TTL: "1s"}}, without: nil} {
		for _, noKeys := range []bool{false, true} {
			now := newControl()
			_, _, err := s.restore(at, func(o *readback.RestoreOptions) {
				o.Settings, o.NoKeys, o.Control = true, noKeys, now
			})
			require.NoError(t, err)
			require.Equal(t, want, now.ttls)
		}
	}
}

func TestRangeThatWasClosedStaysClosedOrIsRefused(t *testing.T) {
	s := startStream(t)
	s.c.notes["a/1"] = &kringv1.RestoreNote{ToPrefix: []byte("a/1"), Closed: true}
	s.c.put("a/1x", "restored")
	want, moments := s.c.values(), []time.Time{s.cut(), take(t, s.c, s.to).Moment}
	maps.DeleteFunc(want, func(key, _ string) bool { return strings.HasPrefix(key, "a/1") })
	clear(s.c.notes)
	complete := s.cut()
	for _, at := range moments {
		into, o := newOwned(t, 1), restoringAll()
		restore := func(prefix string, merge bool) (*readback.RestoreResult, error) {
			o.At, o.Prefix, o.ToPrefix, o.Merge = at, []byte(prefix), []byte(prefix), merge
			return readback.Restore(t.Context(), into, s.to, o)
		}
		for prefix, merge := range map[string]bool{"a/1": false, "a/1x": false, "a/": true} {
			_, err := restore(prefix, merge)
			require.ErrorContains(t, err, "has only a part of them", prefix)
			require.Empty(t, into.values())
			require.Empty(t, into.fence().Restoring)
		}
		_, _, err := s.restore(at)
		require.ErrorContains(t, err, "has only a part of them", "below the level of owners")

		result, err := restore("", false)
		require.NoError(t, err)
		require.Equal(t, []string{"a/1"}, result.Closed)
		require.Equal(t, want, into.values())
		require.Equal(t, []string{"a/1"}, slices.Collect(restoring.Prefixes(into.fence().Restoring)))

		_, err = restore("a/1", false)
		require.ErrorContains(t, err, "has only a part of them")
		require.Equal(t, []string{"a/1"}, slices.Collect(restoring.Prefixes(into.fence().Restoring)))

		at = complete
		into.between = func() { // the fence is locked
			require.Equal(t, complete.UnixMilli(), into.state.Backups.GetRestores()[0].GetMomentUnixMillis())
		}
		_, err = restore("a/1", false)
		require.NoError(t, err, "the refused run must not have bound the range to its moment")
		require.Equal(t, s.c.values(), into.values())
		require.Empty(t, into.fence().Restoring)
	}
}

func TestPruningSparesTheLastBackupWithAllRanges(t *testing.T) {
	c, to := backedUp(t)
	o := taking()
	o.Keep.Last, o.Control = 1, newControl()
	for _, step := range []struct {
		closed  bool
		backups int
	}{{true, 2}, {true, 2}, {false, 1}} {
		c.notes["a/"] = &kringv1.RestoreNote{ToPrefix: []byte("a/"), Closed: step.closed, MomentUnixMillis: 1}
		taken, err := Take(t.Context(), c, to, o)
		require.NoError(t, err)
		require.Equal(t, step.closed, taken.Restoring)
		all, err := readback.List(t.Context(), to, quiet)
		require.NoError(t, err)
		require.Len(t, all, step.backups)
	}
}

func TestOverwriteRefusesAMomentInAGap(t *testing.T) {
	s := startStream(t)
	last := s.seconds(1)[0]
	s.c.put("a/1", "newer")
	inGap := s.advanceClock(time.Minute)
	s.advanceClock(time.Minute)
	s.cut()
	o := restoringAll()
	o.At, o.Merge, o.Overwrite = inGap, true, true
	_, err := readback.Restore(t.Context(), s.c, s.to, o)
	require.ErrorContains(t, err, "give --at "+archive.FormatMoment(last))
	require.Equal(t, "newer", s.c.values()["a/1"])

	o.Overwrite = false
	_, err = readback.Restore(t.Context(), s.c, s.to, o)
	require.NoError(t, err, "a merge destroys nothing")
	o.At, o.Overwrite = last, true
	_, err = readback.Restore(t.Context(), s.c, s.to, o)
	require.NoError(t, err)
}

func TestTokenThatTheTargetShowsAsRevokedStaysRevoked(t *testing.T) {
	backUp := func(s *streamed, c *model, tokens *control) {
		o := taking()
		o.Control, o.TakeOver = tokens, true
		_, err := Take(s.t.Context(), c, s.to, o)
		require.NoError(s.t, err)
	}
	successor := func(s *streamed, lists ...*control) {
		c := newModel("successor", 2, 1)
		c.millis = s.c.millis + 60_000
		for _, list := range lists {
			backUp(s, c, list)
		}
	}
	for name, c := range map[string]struct {
		later func(s *streamed, old *control)
		want  []string
	}{
		"nothing":  {func(s *streamed, _ *control) { s.seconds(1) }, []string{"kept", "leaked"}},
		"a backup": {func(s *streamed, _ *control) { backUp(s, s.c, newControl("kept")) }, []string{"kept"}},
		"a segment with a new secret": {func(s *streamed, old *control) {
			old.list.Tokens[1].Hash = []byte("new")
			s.readLastSettings(s.t.Context())
			s.cut()
		}, []string{"kept"}},
		"a backup without tokens": {
			func(s *streamed, _ *control) { backUp(s, s.c, &control{settings: newControl().settings, narrow: true}) },
			[]string{"kept", "leaked"},
		},
		"a successor that never had them": {
			func(s *streamed, _ *control) { successor(s, newControl("rescue")) }, []string{"kept", "leaked"},
		},
		"a successor that has revoked one": {
			func(s *streamed, _ *control) { successor(s, newControl("kept", "leaked"), newControl("kept")) },
			[]string{"kept"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			old := newControl("kept", "leaked")
			s := startStream(t, func(o *ContinuousOptions) { o.Control = old })
			moments := []time.Time{s.baseBackup.Moment, s.seconds(1)[0]}
			c.later(s, old)
			for _, at := range moments {
				o := restoringAll()
				o.At, o.Tokens, o.NoKeys, o.Control = at, true, true, newControl()
				result, err := readback.Restore(t.Context(), newModel("new", 1, 1), s.to, o)
				require.NoError(t, err)
				require.Equal(t, c.want, result.Tokens)
			}
		})
	}
}
