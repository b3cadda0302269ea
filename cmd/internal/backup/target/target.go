// Package target stores the files of backups in a directory or in an S3 bucket.
package target

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"regexp"
	"strings"
	"time"

	"github.com/kringdb/kring/internal/backoff"
)

// Target is a flat set of files. It is safe for concurrent use.
type Target interface {
	// Put stores a file durably. Readers see the old file or the whole new one. The caller must not change data again.
	Put(ctx context.Context, name string, data []byte) error
	// Get reads at most length bytes from offset on; fewer if the file ends. Without the file, it returns fs.ErrNotExist.
	Get(ctx context.Context, name string, offset, length int64) ([]byte, error)
	// List returns the size of every file.
	List(ctx context.Context) (map[string]int64, error)
	// Delete removes a file if it exists.
	Delete(ctx context.Context, name string) error
	// String returns the location, for messages.
	String() string
}

// Options say how a target is reached.
type Options struct {
	Timeout  time.Duration // of one operation with its retries
	Endpoint string        // URL of an S3 server; empty: from the environment, or Amazon's
	Role     bool          // ask the cloud for S3 credentials
}

// mistyped matches locations that are meant as a bucket or as standard output. A backup would create a local directory
// of that name, and report success.
var mistyped = regexp.MustCompile(`^(?i:s3:.*|s3//.*|-)$`)

// Open returns the target at a directory or at s3://BUCKET/PREFIX. It does not access the target yet.
func Open(location string, o Options) (Target, error) {
	scheme, rest, isURL := strings.Cut(location, "://")
	switch {
	case location == "" || isURL && !strings.EqualFold(scheme, "s3"):
		return nil, fmt.Errorf("%q is no target: give a directory or s3://BUCKET/PREFIX, and the URL of a server in --s3-endpoint", location)
	case !isURL && mistyped.MatchString(location):
		return nil, fmt.Errorf("%q is no target: write s3://BUCKET/PREFIX, or ./%[1]s for a directory", location)
	case !isURL:
		return patient{directory(location), o.Timeout}, nil
	}
	b, err := openBucket(rest, o)
	if err != nil {
		return nil, err
	}
	return patient{b, o.Timeout}, nil
}

// transient marks an error after which a retry may succeed.
type transient struct{ error }

func (e transient) Unwrap() error { return e.error }

// patient adds retries and a time limit to each operation.
type patient struct {
	Target
	timeout time.Duration
}

func (p patient) Put(ctx context.Context, name string, data []byte) error {
	_, err := within(ctx, p, "write "+name+" to", func(ctx context.Context) (any, error) { return nil, p.Target.Put(ctx, name, data) })
	return err
}

func (p patient) Get(ctx context.Context, name string, offset, length int64) ([]byte, error) {
	b, err := within(ctx, p, "read "+name+" from", func(ctx context.Context) ([]byte, error) { return p.Target.Get(ctx, name, offset, length) })
	if errors.Is(err, fs.ErrPermission) {
		err = fmt.Errorf("%w: only the user who took a backup may read it. Run the command as that user, or chown the files", err)
	}
	return b, err
}

func (p patient) List(ctx context.Context) (map[string]int64, error) {
	return within(ctx, p, "list", p.Target.List)
}

func (p patient) Delete(ctx context.Context, name string) error {
	_, err := within(ctx, p, "delete "+name+" from", func(ctx context.Context) (any, error) { return nil, p.Target.Delete(ctx, name) })
	return err
}

const firstPause, longestPause = 100 * time.Millisecond, 2 * time.Second

// within runs each attempt in a goroutine, because nothing interrupts a call to a file system that hangs.
func within[T any](parent context.Context, p patient, what string, attempt func(context.Context) (T, error)) (none T, _ error) {
	ctx, cancel := context.WithTimeout(parent, p.timeout)
	defer cancel()
	type result struct {
		value T
		err   error
	}
	last := errors.New("the target is too slow, or does not answer")
	for wait := (backoff.Backoff{Base: firstPause, Max: longestPause}); ctx.Err() == nil; backoff.Pause(ctx, wait.Next()) {
		done := make(chan result, 1)
		go func() {
			value, err := attempt(ctx)
			done <- result{value, err}
		}()
		select {
		case <-ctx.Done():
		case r := <-done:
			switch {
			case r.err == nil:
				return r.value, nil
			case ctx.Err() != nil:
			case !errors.As(r.err, new(transient)):
				return none, fmt.Errorf("cannot %s %s: %w", what, p, r.err)
			default:
				last = r.err
			}
		}
	}
	if parent.Err() != nil {
		return none, context.Cause(parent)
	}
	return none, fmt.Errorf("cannot %s %s within %s (--timeout allows more): %w", what, p, p.timeout, last)
}
