package replica

import (
	"fmt"
	"strings"

	"github.com/kringdb/kring/ring"
)

// sighting is a kind of event that the runs must contain to test anything.
type sighting int

const (
	sawCrash sighting = iota
	sawWipe
	sawPromotion
	sawRelease
	sawAddition
	sawReplacement // an addition and a removal in one change
	sawDemotion
	sawContinued // an open primary continued in the next epoch
	sawSnapshot
	sawBroken // sending a snapshot failed
	sawFlip
	sawDrop
	sawEmptied // a stray copy was dropped
	sawRestore
	sawLeft
	sawRepeat
	sawTooOld
	sawForgotten
	sawExpiry
	sawStuck // a change was requested because of a hung disk
	sawOverride
	sawLoss    // an override lost committed entries
	sawSetBack // a disk was replaced by an older copy
	sawPoison  // the hybrid time of a log jumped hours ahead
	sawTransaction
	sawWatched
	sawReset
	sawRaise
	sawRepeatedJump
	sawRetired // a node learned that an in-sync disk is lost
	sawDecided
	sawRestart
	sawWholeRead
	sawLockedRead
	sawRestored // a new primary found a lock or a decision
	sawBackup
	sawSidelined // a primary asked to do without a sidelined follower
	sawNearRead
	sawNearWritten
	sawNearExpired
	sawRevocation // a primary sent a grant to end a near lease
	sawExcused    // a link's progress excused missing answers at a tick
	sightings
)

var sightingNames = [sightings]string{
	"crashes", "lost disks", "promotions", "handovers", "additions", "replacements", "demotions", "continued epochs",
	"snapshots", "broken snapshots", "flips", "dropped generations", "dropped copies", "restored coordinators", "clean stops", "repeats", "requests too old", "forgotten requests", "expiries", "disks got out of the way",
	"overrides", "losses", "disks set back", "wrong hybrid times", "transactions", "watched entries", "resets", "raised versions",
	"repeated jumps", "retired disks", "transactions across partitions", "restarted runs", "reads across partitions", "reads under locks",
	"restored locks and decisions", "backups", "sidelined followers",
	"near reads", "near reads of written keys", "near reads of expired keys", "revocations", "excused silences",
}

func (w *world) saw(s sighting) { w.seen[s]++ }

// sawDecision counts the change of a partition by its kind.
func (w *world) sawDecision(before, after *ring.Partition) {
	added, removed := false, false
	for _, r := range after.InSync {
		added = added || !before.IsInSync(r)
	}
	for _, r := range before.InSync {
		removed = removed || !after.IsInSync(r)
	}
	switch {
	case after.Released:
		w.saw(sawRelease)
	case after.Primary != before.Primary:
		w.saw(sawPromotion)
	case added && removed:
		w.saw(sawReplacement)
	case added:
		w.saw(sawAddition)
	case removed:
		w.saw(sawDemotion)
	}
}

func describeSeen(seen *[sightings]int, runs int) string {
	var out []string
	for s, count := range seen {
		out = append(out, fmt.Sprintf("%d %s", count, sightingNames[s]))
	}
	return fmt.Sprintf("%d runs: %s", runs, strings.Join(out, ", "))
}
