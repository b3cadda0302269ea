package health

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/coordinator/state"
	"github.com/kringdb/kring/internal/clusterlevel"
	"github.com/kringdb/kring/internal/role"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

func TestStatusNamesJobsThatAreTooOldForTheLevel(t *testing.T) {
	named := func(level, backup, applier uint32, round uint64) (members []string) {
		s := state.New()
		s.Table.Settings = ring.Settings{Level: level, Fence: ring.Fence{Mode: ring.FenceStandby}}
		s.Backups = &kringv1.BackupNotes{Streams: []*kringv1.StreamNote{{Target: &kringv1.StreamTarget{Name: "/t"}, NewestLevel: backup}}}
		s.Standby = &kringv1.StandbyNote{ApplierLevel: applier, Progress: &kringv1.StandbyProgress{Applied: new(kringv1.SegmentPlace), Round: round}}
		var l concernList
		l.addOutdatedJobs(&Input{State: s})
		for _, c := range l {
			members = append(members, c.GetMember())
		}
		return members
	}
	const floor = clusterlevel.Floor
	require.Empty(t, named(floor, 0, 0, 1), "they have not reported since the raise")
	require.Empty(t, named(floor, floor, floor, 1))
	require.Equal(t, []string{"the applier"}, named(floor, 0, 0, 0))
	for level := uint32(floor); level <= ring.NewestLevel+1; level++ {
		require.Equal(t, []string{"the continuous backup into /t"}, named(level, level-1, level, 1))
		require.Equal(t, []string{"the applier"}, named(level, level+1, level-1, 1))
	}
}

func TestUnsureSettingsAreAWarningUntilOneChanges(t *testing.T) {
	in := &Input{State: state.New(), Now: time.UnixMilli(0)}
	for text, warnings := range map[string]int{role.UncertainSettingsText: 1, "the default TTL was removed": 0} {
		in.State.Events = []*kringv1.Event{{Type: kringv1.Event_TYPE_SETTINGS, Text: role.UncertainSettingsText}, {Type: kringv1.Event_TYPE_SETTINGS, Text: text}, {}}
		var l concernList
		l.addUncertainSettings(in)
		require.Len(t, l, warnings)
	}
}
