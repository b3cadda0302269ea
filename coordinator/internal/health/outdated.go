package health

import (
	"slices"
	"strings"
	"time"

	"github.com/kringdb/kring/coordinator/state"
	"github.com/kringdb/kring/internal/role"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring/concern"
)

// uncertainSettingsWarningDuration is how long the status asks an operator to check the settings, unless one of them changes.
const uncertainSettingsWarningDuration = 24 * time.Hour

// addOutdatedJobs adds a warning for an applier or a continuous backup that does not support the cluster level. They are no members, so a
// raise of the level does not refuse them.
func (l *concernList) addOutdatedJobs(in *Input) {
	level := in.State.Table.Settings.Level
	add := func(name, command string) {
		l.add(name, concern.New(concern.Level, "restart '"+command+"' with this release",
			"runs a release that is too old for cluster level %d, so it may make a loss permanent", level))
	}
	tooOld := func(newest uint32) bool { return newest != 0 && newest < level }
	for _, n := range state.Streams(in.State.Backups) {
		name := n.GetTarget().GetName()
		if tooOld(n.GetNewestLevel()) || name == "" {
			add(strings.TrimSuffix("the continuous backup into "+name, " into "), "kring backup --continuous")
		}
	}
	n := in.State.Standby
	// A report without a round is of an applier that writes no record.
	noRecord := n.GetApplierLevel() == 0 && n.GetProgress().GetApplied() != nil && n.GetProgress().GetRound() == 0
	if in.State.Table.Settings.Fence.Standby() && (tooOld(n.GetApplierLevel()) || noRecord) {
		add("the applier", "kring restore --follow")
	}
}

func (l *concernList) addUncertainSettings(in *Input) {
	for _, e := range slices.Backward(in.State.Events) {
		if e.GetType() != kringv1.Event_TYPE_SETTINGS {
			continue
		}
		if strings.HasPrefix(e.GetText(), role.UncertainSettingsText) && in.Now.Sub(time.UnixMilli(e.GetUnixMillis())) < uncertainSettingsWarningDuration {
			l.add("", concern.New(concern.SettingsUnsure, "check 'kring default-ttl' and the number of copies, and set them again if they are wrong",
				"%s", e.GetText()))
		}
		return
	}
}
