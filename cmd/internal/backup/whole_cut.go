package backup

import (
	"context"
	"errors"
	"time"

	"github.com/kringdb/kring/internal/backoff"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// wholeCutWithin is how long a standby may be between two moments before that counts as a problem.
const wholeCutWithin = 20 * time.Second

var errNoWholeCut = errors.New("the keys of this standby are not those of one moment, because its applier is loading, behind or stopped: " +
	"see kring status, or back up the source")

// whole passes the result of a call for positions on, unless it has found a standby between two moments of its source.
func whole(at *kringv1.BackupPositions, err error) (*kringv1.BackupPositions, error) {
	if s := at.GetStandby(); err == nil && s != nil && s.GetSourceUnixMillis() == 0 {
		return nil, errNoWholeCut
	}
	return at, err
}

// untilWhole repeats a cut while it returns errNoWholeCut. After wholeCutWithin, it calls overdue once. An error of that ends it.
func untilWhole[Cut any](ctx context.Context, cut func() (*Cut, error), overdue func() error) (*Cut, error) {
	began := time.Now()
	for wait := (backoff.Backoff{Base: cutEvery / 20, Max: cutEvery}); ; {
		at, err := cut()
		if !errors.Is(err, errNoWholeCut) {
			return at, err
		}
		if overdue != nil && time.Since(began) > wholeCutWithin {
			if err := overdue(); err != nil {
				return nil, err
			}
			overdue = nil
		}
		if !backoff.Pause(ctx, wait.Next()) {
			return nil, errors.Join(errNoWholeCut, context.Cause(ctx))
		}
	}
}
