package health

import (
	"time"

	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/concern"
)

const (
	// maxStandbyLag is how old the state of a standby may be. An idle continuous backup gives a sign of life every 15 s.
	maxStandbyLag = 30 * time.Second
	// maxFollowerSilence is how long the follower of a standby may report nothing. It reports every 2 s.
	maxFollowerSilence = 15 * time.Second
)

// addFence adds a warning for a read-only cluster, and a problem for a standby that could not take over with recent keys.
func (l *list) addFence(in *Input) {
	switch in.State.Table.Settings.Fence.Mode {
	case ring.FenceClosing:
		l.add("", concern.New(concern.ReadOnly, "run 'kring readonly on' again, or 'kring readonly off'",
			"the cluster is becoming read-only, and some nodes may still take writes"))
	case ring.FenceReadOnly:
		l.add("", concern.New(concern.ReadOnly, "if it is meant to take writes, run 'kring readonly off'", "the cluster is read-only"))
	case ring.FenceStandby, ring.FencePromoting:
		l.addStandby(in)
	case ring.FenceOpen:
	}
}

func (l *list) addStandby(in *Input) {
	n := in.State.Standby
	p, noted, current := n.GetProgress(), time.UnixMilli(n.GetNotedUnixMillis()), time.UnixMilli(n.GetCurrentUnixMillis())
	add := func(remedy, reason string, args ...any) {
		l.add("", concern.New(concern.StandbyBehind, remedy, reason, args...))
	}
	switch {
	case in.State.Table.Settings.Fence.Mode == ring.FencePromoting:
		add("if it no longer runs, repeat 'kring restore TARGET --promote'", "the promotion of the standby is not finished")
	case in.Now.Sub(noted) > maxFollowerSilence:
		add("start 'kring restore TARGET --follow' again, or read its log", "the follower of the standby has reported nothing since %s",
			noted.UTC().Format(time.RFC3339))
	case p.GetProblem() != "":
		add("read the log of 'kring restore --follow'", "the standby cannot advance: %s", p.GetProblem())
	case p.GetLoad() != nil || p.GetApplied() == nil || n.GetLost():
		add("wait; a promotion would first complete that", "the standby is loading a backup, so its keys are not those of one moment")
	case in.Now.Sub(current) > maxStandbyLag:
		add("check the source and its continuous backup; if the source is lost, run 'kring restore TARGET --promote'",
			"the standby has nothing newer than %s", current.UTC().Format(time.RFC3339))
	}
}
