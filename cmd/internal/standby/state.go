package standby

import (
	"cmp"
	"context"
	"errors"

	"github.com/kringdb/kring/cmd/internal/backup/readback"
	"github.com/kringdb/kring/internal/role"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// applierState is what an applier does next. No process stores it: each catch-up begins in stateUnchecked,
// and the keys decide from there.
type applierState int

const (
	// In stateUnchecked, the applier has no proof of what the keys hold, or must renew it. It reads the record and
	// the stamps, and writes nothing. It moves to stateFollowing if the keys are those of a cut or lie between two
	// cuts, and otherwise to stateLoading or statePromoted.
	stateUnchecked applierState = iota
	// In stateLoading, the applier writes all keys of a backup, and then deletes the others.
	// It moves to stateFollowing.
	stateLoading
	// In stateFollowing, the applier writes the changes of each segment. At the newest cut, the catch-up ends.
	// It moves to stateLoading if the segments have a gap, or if the source's versions approach those of the standby.
	stateFollowing
	// In stateStoppedAtLoss, the applier has met a held loss of its source. It writes nothing after the last cut
	// before the loss. Each catch-up reaches this state again, until an operator releases the loss.
	stateStoppedAtLoss
	// In stateDiskFull, the applier writes only the source's deletes and tokens, and the catch-up fails.
	stateDiskFull
	// In statePromoted, the applier has read in the record that clients may have written. It never writes again.
	statePromoted
)

// catchUp applies all cuts that the target has. Unless it returns an error, the keys then have exactly the state of one cut.
// problem says why that may not be the newest one.
//
// Every state moves to stateUnchecked after a recovery, and to stateDiskFull if a disk is full.
// A catch-up checks again and loads again at most once each, so it ends.
func (a *applier) catchUp(ctx context.Context) (problem, err error) {
	var gap error // why the applier loads again
	for now, rechecked := stateUnchecked, false; ; {
		next := stateFollowing
		switch now {
		case stateUnchecked:
			err = a.verifyStoredState(ctx)
			if a.cloneProgress().GetApplied() == nil {
				next = stateLoading
			}
		case stateLoading:
			err = a.loadBackup(ctx, gap)
		case stateFollowing:
			if problem, err = a.applySegments(ctx); err == nil {
				return problem, nil
			}
		case stateStoppedAtLoss:
			if role.IsAtConsistentCut(&kringv1.StandbyNote{Progress: a.cloneProgress()}) {
				return err, nil
			}
			return nil, err
		case stateDiskFull:
			return nil, cmp.Or(a.applyDeletesEarly(ctx), errDiskFull)
		case statePromoted:
			return nil, errPromotionRecorded
		}
		switch {
		case err == nil:
			now = next
		case errors.Is(err, errPromotionRecorded):
			now = statePromoted
		case errors.As(err, new(*readback.LossError)):
			now = stateStoppedAtLoss
		case isDiskFull(err):
			now = stateDiskFull
		case errors.Is(err, errRecheckNeeded) && !rechecked:
			now, rechecked, gap = stateUnchecked, true, nil
		case now == stateFollowing && gap == nil && needsLoad(err):
			now, gap = stateLoading, err
		default:
			return nil, err
		}
	}
}

// needsLoad reports whether err means that the standby can continue only from a backup.
func needsLoad(err error) bool {
	return errors.Is(err, readback.ErrGap) || errors.Is(err, errVersionsTooClose)
}
