// Package target holds the common parts of the peers' targets.
package target

import (
	"context"
	"errors"
	"time"

	"github.com/kringdb/kring/proto/kverr"
)

// Timeout bounds one request. Kring has the same timeout in the comparison.
const Timeout = 10 * time.Second

// GetPutOnly implements the methods of bench.Target that no comparison uses. They always fail.
type GetPutOnly struct{}

var errUnsupported = kverr.New(kverr.BadRequest, "peers are measured by gets and puts alone")

// Delete always fails.
func (GetPutOnly) Delete(context.Context, []byte) (uint64, error) { return 0, errUnsupported }

// CompareAndSwap always fails.
func (GetPutOnly) CompareAndSwap(context.Context, []byte, []byte, uint64) (uint64, error) {
	return 0, errUnsupported
}

// ReadError maps the error of a read to a *kverr.Error.
func ReadError(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, context.DeadlineExceeded):
		return kverr.Newf(kverr.Deadline, "%v", err)
	case errors.Is(err, context.Canceled):
		return kverr.Newf(kverr.Canceled, "%v", err)
	}
	return kverr.Newf(kverr.Unavailable, "%v", err)
}

// WriteError maps the error of a write to kverr.OutcomeUnknown: the write may have been applied.
func WriteError(err error) error {
	if err == nil {
		return nil
	}
	return kverr.Newf(kverr.OutcomeUnknown, "%v", err)
}
