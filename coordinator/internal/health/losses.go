package health

import (
	"time"

	"github.com/kringdb/kring/internal/wording"
	"github.com/kringdb/kring/ring/concern"
)

// addDataLossConcerns adds a warning for each loss that no operator has released.
func (l *concernList) addDataLossConcerns(in *Input) {
	for _, n := range in.State.Backups.GetLosses() {
		moment := time.UnixMilli(n.GetMomentUnixMillis()).UTC().Format("2006-01-02T15:04:05.000Z")
		target := "TARGET"
		reason := "a forced recovery has dropped writes at " + moment + ", so backups hold their last moment before it"
		if n.GetTarget() != "" {
			target = wording.ShellWord(n.GetTarget())
			reason = "the cluster has lost writes, so " + n.GetTarget() + " holds " + moment + ", and standbys stop there"
		}
		remedy := "after the restore, run: kring backup release " + target + " " + moment
		l.add("", concern.New(concern.LossHeld, remedy, "%s. A release makes standbys delete the keys that are missing", reason))
	}
}
