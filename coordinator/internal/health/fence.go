package health

import (
	"strings"
	"time"

	"github.com/kringdb/kring/internal/role/restoring"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/concern"
)

const (
	// maxStandbyLag is how old the state of a standby may be. An idle continuous backup gives a sign of life every 15 s.
	maxStandbyLag = 30 * time.Second
	// maxApplierSilence is how long the applier of a standby may report nothing. It reports every 2 s.
	maxApplierSilence = 15 * time.Second
)

// addFenceConcerns adds a warning for a read-only cluster. It adds a problem for closed ranges, and for a standby that
// could not take over with recent keys.
func (l *concernList) addFenceConcerns(in *Input) {
	switch f := in.State.Table.Settings.Fence; {
	case restoring.ClosedIn(f.Restoring) == "":
	case f.Standby():
		l.add("", concern.New(concern.Restoring, "wait for it, or see 'kring status' at the source",
			"a restore at the source has closed its keys to clients until it is complete"))
	default:
		l.add("", concern.New(concern.Restoring,
			"wait for it; if it has stopped, repeat it, or run 'kring restore --abandon' to open the keys as they are",
			"a restore has closed its keys to clients until it is complete"))
	}
	switch in.State.Table.Settings.Fence.Mode {
	case ring.FenceClosing:
		l.add("", concern.New(concern.ReadOnly, "run 'kring readonly on' again, or 'kring readonly off'",
			"the cluster is becoming read-only or writable, and some nodes may take writes"))
	case ring.FenceReadOnly:
		l.add("", concern.New(concern.ReadOnly, "if it is meant to take writes, run 'kring readonly off'", "the cluster is read-only"))
	case ring.FenceStandby, ring.FencePromoting:
		l.addStandbyConcerns(in)
	case ring.FenceOpen:
	}
}

func (l *concernList) addStandbyConcerns(in *Input) {
	n := in.State.Standby
	p, noted, current := n.GetProgress(), time.UnixMilli(n.GetNotedUnixMillis()), time.UnixMilli(n.GetCurrentUnixMillis())
	add := func(remedy, reason string, args ...any) {
		l.add("", concern.New(concern.StandbyBehind, remedy, reason, args...))
	}
	switch {
	case in.State.Table.Settings.Fence.Mode == ring.FencePromoting:
		add("if it no longer runs, repeat 'kring restore TARGET --promote'", "the promotion of the standby is not finished")
	case n.GetLost():
		add("start 'kring restore TARGET --follow' unless it runs", "after a recovery, the applier must check which keys the standby has")
	case in.Now.Sub(noted) > maxApplierSilence:
		add("start 'kring restore TARGET --follow' again, or read its log", "the applier of the standby has reported nothing since %s",
			noted.UTC().Format(time.RFC3339))
	case p.GetProblem() != "":
		add("read the log of 'kring restore --follow'", "the standby cannot advance: %s", p.GetProblem())
	case p.GetLoad() != nil || p.GetApplied() == nil:
		add("wait; a promotion would first complete that", "the standby is loading a backup, so its keys are not those of one moment")
	case in.Now.Sub(current) > maxStandbyLag:
		add("check the source and its continuous backup; if the source is lost, run 'kring restore TARGET --promote'",
			"the standby has nothing newer than %s", current.UTC().Format(time.RFC3339))
	case p.GetTokensStale() && n.GetHasTokens():
		add("give the source's continuous backup the token of an administrator, or read its log",
			"the tokens of the standby no longer follow the source, so revoked ones may still work")
	}
}

// adaptRemediesToFence corrects the remedies that need a write, which a closed fence refuses.
func (l concernList) adaptRemediesToFence(in *Input) {
	for _, c := range l {
		c.Remedy = fencedRemedy(in, c.GetRemedy())
	}
}

func fencedRemedy(in *Input, remedy string) string {
	switch f := in.State.Table.Settings.Fence; {
	case f.Standby() && in.State.Standby.GetProgress().GetApplied() != nil: // during a load, no delete arrives
		return strings.Replace(remedy, "delete keys", "remove keys at the source", 1)
	case f.Closed():
		return strings.Replace(remedy, ", delete keys", "", 1)
	}
	return remedy
}
