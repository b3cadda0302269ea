// Package target stores the files of backups in a directory or in an S3 bucket.
package target

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"
)

// Target is a set of files. A name may begin with a folder, such as a/b/. It is safe for concurrent use.
type Target interface {
	// Put stores a file durably. Readers see the old file or the whole new one. The caller must not change data again.
	Put(ctx context.Context, name string, data []byte) error
	// Get reads at most length bytes from offset on; fewer if the file ends. Without the file, it returns fs.ErrNotExist.
	Get(ctx context.Context, name string, offset, length int64) ([]byte, error)
	// List returns the size of every file outside of folders, or UnknownSize.
	List(ctx context.Context) (map[string]int64, error)
	// ListFolder is List for the files in a folder, such as a/b. Their names are without the folder.
	ListFolder(ctx context.Context, folder string) (map[string]int64, error)
	// ListAfter is ListFolder for the files whose names begin with prefix, and sort after another name. folder may be empty. In S3, its
	// cost does not depend on the other files.
	ListAfter(ctx context.Context, folder, prefix, after string) (map[string]int64, error)
	// Delete removes a file if it exists.
	Delete(ctx context.Context, name string) error
	// String returns the location. Equivalent spellings of a location give the same text.
	String() string
}

// UnknownSize stands in a listing for a file that the file system cannot examine.
const UnknownSize = -1

// Errors of a Target that callers treat specially.
var (
	ErrFull = errors.New("the target is full")
	// ErrRefused: the cause is a lack of rights, or a rule against overwrites or deletes.
	ErrRefused  = errors.New("the target refuses this")
	ErrArchived = errors.New("the file is in an archive class")
	ErrVanished = errors.New("the target has lost all its files: check that its disk is mounted. If you have removed them, start again with --new-target")
	ErrTimeout  = errors.New("the time is over")
)

// Values of Options.Addressing.
const (
	AddressingPath    = "path"    // https://HOST/BUCKET
	AddressingVirtual = "virtual" // https://BUCKET.HOST
	AddressingAuto    = "auto"    // virtual for the clouds that are known to need it
)

// Options say how a target is reached. An empty S3 option comes from the environment or the AWS profile.
type Options struct {
	Timeout time.Duration // limits one operation with its retries
	// OnlyExisting says that the caller only uses files that exist. A directory that is there may then have any name.
	OnlyExisting bool

	Endpoint     string // URL of an S3 server; by default Amazon's
	Region       string
	Addressing   string
	UseCloudRole bool   // ask the cloud for S3 credentials
	SSE          string // encryption by the server: AES256 or aws:kms; empty: as the bucket says
	KMSKey       string // used for aws:kms

	dial func(ctx context.Context, network, address string) (net.Conn, error) // nil: the default
}

// Open returns the target at a directory or at s3://BUCKET/PREFIX. It does not access the target yet.
func Open(location string, o Options) (Target, error) {
	place, err := Parse(location, o.OnlyExisting)
	if err != nil {
		return nil, err
	}
	if place.Bucket == "" {
		return retryingTarget{directory(place.Path), o.Timeout}, nil
	}
	b, err := openBucket(place, o)
	if err != nil {
		return nil, err
	}
	return retryingTarget{b, o.Timeout}, nil
}

// kindError is an error that also matches one of the errors above, without a change of its text.
type kindError struct {
	error
	kind error
}

func (e kindError) Unwrap() []error { return []error{e.error, e.kind} }

func targetFullError(err error) error {
	return fmt.Errorf("%w: free some space, lower --keep, or run 'kring backup prune' with a --keep flag (%w)", ErrFull, err)
}
