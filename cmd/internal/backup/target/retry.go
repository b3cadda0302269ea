package target

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"time"

	"github.com/kringdb/kring/internal/backoff"
	"github.com/kringdb/kring/internal/progress"
)

// transientError marks an error after which a retry may succeed.
type transientError struct{ error }

func (e transientError) Unwrap() error { return e.error }

// retryingTarget adds retries and a time limit to each operation.
type retryingTarget struct {
	Target
	timeout time.Duration
}

func (t retryingTarget) Put(ctx context.Context, name string, data []byte) error {
	_, err := retryWithTimeout(ctx, t, "write "+name+" to", func(ctx context.Context) (any, error) { return nil, t.Target.Put(ctx, name, data) })
	return err
}

func (t retryingTarget) Get(ctx context.Context, name string, offset, length int64) ([]byte, error) {
	b, err := retryWithTimeout(ctx, t, "read "+name+" from", func(ctx context.Context) ([]byte, error) { return t.Target.Get(ctx, name, offset, length) })
	if errors.Is(err, fs.ErrPermission) {
		err = fmt.Errorf("%w: only the user who took a backup may read it. Run the command as that user, or chown the files", err)
	}
	return b, err
}

func (t retryingTarget) List(ctx context.Context) (map[string]int64, error) {
	return retryWithTimeout(ctx, t, "list", t.Target.List)
}

func (t retryingTarget) ListFolder(ctx context.Context, folder string) (map[string]int64, error) {
	return retryWithTimeout(ctx, t, "list "+folder+" in", func(ctx context.Context) (map[string]int64, error) { return t.Target.ListFolder(ctx, folder) })
}

func (t retryingTarget) ListAfter(ctx context.Context, folder, prefix, after string) (map[string]int64, error) {
	return retryWithTimeout(ctx, t, "list "+path.Join(folder, prefix+"*")+" in", func(ctx context.Context) (map[string]int64, error) {
		return t.Target.ListAfter(ctx, folder, prefix, after)
	})
}

func (t retryingTarget) Delete(ctx context.Context, name string) error {
	_, err := retryWithTimeout(ctx, t, "delete "+name+" from", func(ctx context.Context) (any, error) { return nil, t.Target.Delete(ctx, name) })
	return err
}

const (
	minRetryDelay, maxRetryDelay = 100 * time.Millisecond, 2 * time.Second
	maxConflicts                 = 5 // retries after which a conflict counts as a refusal
)

// retryWithTimeout runs each attempt in a goroutine, because nothing interrupts a call to a file system that hangs. The timeout
// ends the retries, but no attempt whose data is moving.
func retryWithTimeout[T any](parent context.Context, p retryingTarget, what string, attempt func(context.Context) (T, error)) (none T, _ error) {
	ctx, cancel := context.WithTimeout(parent, p.timeout)
	defer cancel()
	moving, stop := progress.WithTimeout(parent, p.timeout)
	defer stop()
	type result struct {
		value T
		err   error
	}
	conflicts := 0
	last := errors.New("the target is too slow, or does not answer")
	wait := backoff.Backoff{Base: minRetryDelay, Max: maxRetryDelay}
	for ; ctx.Err() == nil && moving.Err() == nil; backoff.Sleep(ctx, wait.Next()) {
		done := make(chan result, 1)
		go func() {
			value, err := attempt(moving)
			done <- result{value, err}
		}()
		select {
		case <-moving.Done():
		case r := <-done:
			if errors.Is(r.err, ErrRefused) {
				conflicts++
			}
			switch {
			case r.err == nil:
				return r.value, nil
			case moving.Err() != nil:
			case !errors.As(r.err, new(transientError)), conflicts > maxConflicts:
				return none, fmt.Errorf("cannot %s %s: %w", what, p, r.err)
			default:
				last = r.err
			}
		}
	}
	if parent.Err() != nil {
		return none, context.Cause(parent)
	}
	return none, kindError{fmt.Errorf("cannot %s %s within %s (--timeout allows more): %w", what, p, p.timeout, last), ErrTimeout}
}
