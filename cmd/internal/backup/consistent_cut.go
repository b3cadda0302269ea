package backup

import (
	"context"
	"errors"
	"time"

	"github.com/kringdb/kring/internal/backoff"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// consistentCutTimeout is how long a standby may be between two moments before that counts as a problem.
const consistentCutTimeout = 20 * time.Second

var errNoConsistentCut = errors.New("the keys of this standby are not those of one moment, because its applier is loading, behind or stopped: " +
	"see kring status, or back up the source")

// requireConsistentCut passes the result of a call for positions on, unless it has found a standby between two moments of its source.
func requireConsistentCut(at *kringv1.BackupPositions, err error) (*kringv1.BackupPositions, error) {
	if s := at.GetStandby(); err == nil && s != nil && s.GetSourceUnixMillis() == 0 {
		return nil, errNoConsistentCut
	}
	return at, err
}

// retryUntilConsistent repeats a cut while it returns errNoConsistentCut. After consistentCutTimeout, it calls overdue once. An error of that ends it.
func retryUntilConsistent[Cut any](ctx context.Context, cut func() (*Cut, error), overdue func() error) (*Cut, error) {
	began := time.Now()
	for wait := (backoff.Backoff{Base: cutInterval / 20, Max: cutInterval}); ; {
		at, err := cut()
		if !errors.Is(err, errNoConsistentCut) {
			return at, err
		}
		if overdue != nil && time.Since(began) > consistentCutTimeout {
			if err := overdue(); err != nil {
				return nil, err
			}
			overdue = nil
		}
		if !backoff.Sleep(ctx, wait.Next()) {
			return nil, errors.Join(errNoConsistentCut, context.Cause(ctx))
		}
	}
}
