package standby

import (
	"cmp"
	"context"
	"errors"

	"github.com/kringdb/kring/cmd/internal/backup/readback"
	"github.com/kringdb/kring/internal/role"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// applierState is what an applier does next. No process stores it: each catch-up begins as unchecked, and the keys decide from there.
type applierState int

const (
	// An unchecked applier has no proof of what the keys hold, or must renew it. It reads the record and the stamps, and writes
	// nothing. It leaves for following if the keys are those of a cut or lie between two cuts, and otherwise for loading or promoted.
	unchecked applierState = iota
	// A loading applier writes all keys of a backup, and then deletes the others. It leaves for following.
	loading
	// A following applier writes the changes of each segment. At the newest cut, the catch-up ends. It leaves for loading if the
	// segments have a gap, or if the source's versions approach those of the standby.
	following
	// A stopped applier has met a held loss of its source. It writes nothing after the last cut before the loss. Each catch-up
	// reaches this state again, until an operator releases the loss.
	stopped
	// A full applier has met a full disk. It writes only the source's deletes and tokens, and the catch-up fails.
	full
	// A promoted applier has read in the record that clients may have written. It never writes again.
	promoted
)

// catchUp applies all cuts that the target has. Unless it returns an error, the keys then have exactly the state of one cut.
// problem says why that may not be the newest one.
//
// Every state leaves for unchecked after a recovery, and for full if a disk is full. A catch-up checks again and loads again at most
// once each, so it ends.
func (a *applier) catchUp(ctx context.Context) (problem, err error) {
	var gap error // why the applier loads again
	for now, rechecked := unchecked, false; ; {
		next := following
		switch now {
		case unchecked:
			err = a.checkKeys(ctx)
			if a.look().GetApplied() == nil {
				next = loading
			}
		case loading:
			err = a.load(ctx, gap)
		case following:
			if problem, err = a.applySegments(ctx); err == nil {
				return problem, nil
			}
		case stopped:
			if role.AtCut(&kringv1.StandbyNote{Progress: a.look()}) {
				return err, nil
			}
			return nil, err
		case full:
			return nil, cmp.Or(a.makeRoom(ctx), errFull)
		case promoted:
			return nil, errWritten
		}
		switch {
		case err == nil:
			now = next
		case errors.Is(err, errWritten):
			now = promoted
		case errors.As(err, new(*readback.Stop)):
			now = stopped
		case isFull(err):
			now = full
		case errors.Is(err, errRecovered) && !rechecked:
			now, rechecked, gap = unchecked, true, nil
		case now == following && gap == nil && needsLoad(err):
			now, gap = loading, err
		default:
			return nil, err
		}
	}
}

// needsLoad reports whether err means that the standby can continue only from a backup.
func needsLoad(err error) bool { return errors.Is(err, readback.ErrGap) || errors.Is(err, errVersions) }
