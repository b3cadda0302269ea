package target

import (
	"bytes"
	"context"
	"crypto/md5"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"io/fs"
	"maps"
	"path"
	"strings"
	"sync/atomic"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/encrypt"
)

// bucket is a Target below a prefix in S3.
type bucket struct {
	name    string
	host    string
	options minio.Options
	sse     encrypt.ServerSide // nil: none

	// Prefixes are empty, or have a slash at their end. Earlier releases stored a prefix such as a//b as it was written.
	cleanPrefix, rawPrefix string
	prefix                 atomic.Pointer[string] // one of them; nil: not chosen yet

	client      atomic.Pointer[regionalClient]
	onlyCreate  atomic.Bool                      // the bucket's policy demands If-None-Match
	lastListing atomic.Pointer[map[string]int64] // the sizes in the last listing; nil: there was none
}

type regionalClient struct {
	*minio.Core
	region string // empty: the client asks the server
}

func openBucket(place Location, o Options) (_ *bucket, err error) {
	b := &bucket{name: place.Bucket, cleanPrefix: withSlash(path.Clean("/" + place.Path)[1:]), rawPrefix: withSlash(place.Path)}
	if b.cleanPrefix == b.rawPrefix {
		b.prefix.Store(&b.cleanPrefix)
	}
	if b.sse, err = serverSideEncryption(o); err != nil {
		return nil, err
	}
	if b.host, b.options, err = clientOptions(o); err != nil {
		return nil, err
	}
	return b, b.useRegion(b.options.Region)
}

func withSlash(prefix string) string {
	if prefix == "" {
		return ""
	}
	return prefix + "/"
}

func (b *bucket) useRegion(region string) error {
	options := b.options
	options.Region = region
	core, err := minio.NewCore(b.host, &options)
	if err == nil {
		b.client.Store(&regionalClient{core, region})
	}
	return err
}

func (b *bucket) String() string {
	prefix := &b.cleanPrefix
	if chosen := b.prefix.Load(); chosen != nil {
		prefix = chosen
	}
	return strings.TrimSuffix("s3://"+b.name+"/"+*prefix, "/")
}

// call makes one request. It repeats the request if the server names another region, and with credentials that are read
// again if the server refuses them.
func (b *bucket) call(request func(*minio.Core) error) error {
	for moved, renewed := false, false; ; {
		client := b.client.Load()
		err := request(client.Core)
		refusal := minio.ToErrorResponse(err)
		switch region := redirectRegion(refusal); {
		case !moved && region != "" && region != client.region:
			moved = true
			if err := b.useRegion(region); err != nil {
				return err
			}
		case !renewed && isCredentialsError(refusal):
			renewed = true
			b.options.Creds.Expire()
		default:
			return explainS3Error(err)
		}
	}
}

// objectKey returns the key of a file. It uses the clean prefix, unless the prefix as it was written has files.
func (b *bucket) objectKey(ctx context.Context, name string) (string, error) {
	if b.prefix.Load() == nil {
		switch sizes, err := b.list(ctx, b.rawPrefix, "", ""); {
		case errors.As(err, new(transientError)):
			return "", err
		case err == nil && len(sizes) > 0:
			b.prefix.CompareAndSwap(nil, &b.rawPrefix)
		default: // some servers refuse such a prefix
			b.prefix.CompareAndSwap(nil, &b.cleanPrefix)
		}
	}
	return *b.prefix.Load() + name, nil
}

func (b *bucket) Put(ctx context.Context, name string, data []byte) error {
	key, err := b.objectKey(ctx, name)
	if err != nil {
		return err
	}
	onlyCreate := b.onlyCreate.Load()
	err = b.put(ctx, key, data, onlyCreate)
	if !errors.Is(err, ErrRefused) {
		return err
	}
	// Amazon forbids overwrites with a policy that demands If-None-Match. Some other servers refuse that header.
	if !onlyCreate && !errors.As(err, new(transientError)) && b.put(ctx, key, data, true) == nil {
		b.onlyCreate.Store(true)
		return nil
	}
	// An earlier attempt may have stored the file, although its answer was lost.
	if stored, failure := b.Get(ctx, name, 0, int64(len(data))+1); failure == nil && bytes.Equal(stored, data) {
		return nil
	}
	return err
}

// put sends one request with checksums, so the server refuses a damaged upload, and no parts stay behind.
func (b *bucket) put(ctx context.Context, key string, data []byte, onlyCreate bool) error {
	short, long := md5.Sum(data), sha256.Sum256(data)
	o := minio.PutObjectOptions{DisableContentSha256: true, ServerSideEncryption: b.sse}
	if onlyCreate {
		o.SetMatchETagExcept("*")
	}
	return b.call(func(c *minio.Core) error {
		_, err := c.PutObject(ctx, b.name, key, bytes.NewReader(data), int64(len(data)),
			base64.StdEncoding.EncodeToString(short[:]), hex.EncodeToString(long[:]), o)
		return err
	})
}

func (b *bucket) List(ctx context.Context) (map[string]int64, error) {
	prefix, err := b.objectKey(ctx, "")
	if err != nil {
		return nil, err
	}
	sizes, err := b.list(ctx, prefix, "", "")
	if err == nil {
		b.lastListing.Store(new(maps.Clone(sizes)))
	}
	return sizes, err
}

func (b *bucket) ListFolder(ctx context.Context, folder string) (map[string]int64, error) {
	return b.ListAfter(ctx, folder, "", "")
}

func (b *bucket) ListAfter(ctx context.Context, folder, prefix, after string) (map[string]int64, error) {
	dir, err := b.objectKey(ctx, withSlash(folder))
	if err != nil {
		return nil, err
	}
	return b.list(ctx, dir, prefix, after)
}

func (b *bucket) list(ctx context.Context, dir, prefix, after string) (sizes map[string]int64, _ error) {
	o := minio.ListObjectsOptions{Prefix: dir + prefix}
	if after != "" {
		o.StartAfter = dir + after
	}
	err := b.call(func(c *minio.Core) error {
		sizes = make(map[string]int64)
		for object := range c.ListObjectsIter(ctx, b.name, o) {
			if object.Err != nil {
				return object.Err
			}
			if !strings.HasSuffix(object.Key, "/") && object.Key > o.StartAfter { // some servers ignore that
				sizes[strings.TrimPrefix(object.Key, dir)] = object.Size
			}
		}
		return ctx.Err() // a listing that is cut off may end without an error
	})
	return sizes, err
}

func (b *bucket) Delete(ctx context.Context, name string) error {
	key, err := b.objectKey(ctx, name)
	if err != nil {
		return err
	}
	err = b.call(func(c *minio.Core) error { return c.RemoveObject(ctx, b.name, key, minio.RemoveObjectOptions{}) })
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
