package target

import (
	"bytes"
	"cmp"
	"context"
	"crypto/md5"
	"crypto/sha256"
	"crypto/tls"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/url"
	"os"
	"strings"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/s3utils"
)

// bucket is a Target below a prefix in S3.
type bucket struct {
	core   *minio.Core
	name   string
	prefix string // empty, or with a slash at its end
}

func openBucket(path string, o Options) (*bucket, error) {
	name, prefix, _ := strings.Cut(path, "/")
	if err := s3utils.CheckValidBucketName(name); err != nil {
		return nil, fmt.Errorf("write s3://BUCKET/PREFIX: %w", err)
	}
	if prefix = strings.Trim(prefix, "/"); prefix != "" {
		prefix += "/"
	}
	u, err := url.Parse(cmp.Or(o.Endpoint, os.Getenv("AWS_ENDPOINT_URL_S3"), os.Getenv("AWS_ENDPOINT_URL"), "https://s3.amazonaws.com"))
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || u.User != nil || strings.Trim(u.Path, "/") != "" {
		return nil, errors.New("write the S3 endpoint as https://HOST or http://HOST:PORT, without a path or a password")
	}
	keys, err := findCredentials(o.Role)
	if err != nil {
		return nil, err
	}
	core, err := minio.NewCore(u.Host, &minio.Options{
		Creds: keys, Secure: u.Scheme == "https", Region: cmp.Or(os.Getenv("AWS_REGION"), os.Getenv("AWS_DEFAULT_REGION")),
		MaxRetries: 1, // patient retries, and keeps the reason
	})
	return &bucket{core: core, name: name, prefix: prefix}, err
}

// findCredentials asks the cloud's metadata service only if role is set. Outside a cloud, that request hangs or reaches
// a stranger.
func findCredentials(role bool) (*credentials.Credentials, error) {
	if role {
		return credentials.NewIAM(""), nil
	}
	var reason string
	for _, keys := range []*credentials.Credentials{credentials.NewEnvAWS(), credentials.NewFileAWSCredentials("", "")} {
		v, err := keys.GetWithContext(nil)
		if err == nil && v.AccessKeyID != "" && v.SecretAccessKey != "" {
			return keys, nil
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			reason = " (" + err.Error() + ")"
		}
	}
	return nil, fmt.Errorf("no credentials for S3%s: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_PROFILE; --s3-role uses the "+
		"role of this machine or pod", reason)
}

func (b *bucket) String() string { return strings.TrimSuffix("s3://"+b.name+"/"+b.prefix, "/") }

// Put sends one request with checksums, so the server refuses a damaged upload, and no parts stay behind.
func (b *bucket) Put(ctx context.Context, name string, data []byte) error {
	short, long := md5.Sum(data), sha256.Sum256(data)
	_, err := b.core.PutObject(ctx, b.name, b.prefix+name, bytes.NewReader(data), int64(len(data)),
		base64.StdEncoding.EncodeToString(short[:]), hex.EncodeToString(long[:]), minio.PutObjectOptions{DisableContentSha256: true})
	return explain(err)
}

func (b *bucket) Get(ctx context.Context, name string, offset, length int64) ([]byte, error) {
	var o minio.GetObjectOptions
	if err := o.SetRange(offset, offset+length-1); err != nil {
		return nil, err
	}
	body, info, _, err := b.core.GetObject(ctx, b.name, b.prefix+name, o)
	if minio.ToErrorResponse(err).StatusCode == http.StatusRequestedRangeNotSatisfiable {
		return nil, nil
	}
	if err != nil {
		return nil, explain(err)
	}
	defer body.Close()
	data := bytes.NewBuffer(make([]byte, 0, min(max(info.Size, 0), length)+bytes.MinRead))
	_, err = data.ReadFrom(io.LimitReader(body, length))
	return data.Bytes(), explain(err)
}

func (b *bucket) List(ctx context.Context) (map[string]int64, error) {
	sizes := make(map[string]int64)
	for object := range b.core.ListObjectsIter(ctx, b.name, minio.ListObjectsOptions{Prefix: b.prefix}) {
		if object.Err != nil {
			return nil, explain(object.Err)
		}
		if !strings.HasSuffix(object.Key, "/") {
			sizes[strings.TrimPrefix(object.Key, b.prefix)] = object.Size
		}
	}
	return sizes, ctx.Err() // a listing that is cut off may end without an error
}

func (b *bucket) Delete(ctx context.Context, name string) error {
	if err := explain(b.core.RemoveObject(ctx, b.name, b.prefix+name, minio.RemoveObjectOptions{})); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// explain says what to do about an error, and marks those that may pass.
func explain(err error) error {
	switch e := minio.ToErrorResponse(err); {
	case err == nil:
		return nil
	case errors.As(err, new(*tls.CertificateVerificationError)):
		return fmt.Errorf("%w: set SSL_CERT_FILE to the certificate of the server's authority", err)
	case e.Code == minio.NoSuchKey:
		return fs.ErrNotExist
	case e.Code == minio.NoSuchBucket:
		return errors.New("the bucket does not exist: create it first")
	case e.StatusCode == http.StatusInsufficientStorage, strings.Contains(e.Code, "Quota"):
		return fmt.Errorf("the target is full: free some space, or lower --keep (%s: %w)", e.Code, err)
	case e.StatusCode == http.StatusUnauthorized, e.StatusCode == http.StatusForbidden:
		return fmt.Errorf("the server refuses the credentials: check the keys and their rights to the bucket (%s: %w)", e.Code, err)
	case e.StatusCode == 0, e.StatusCode >= http.StatusInternalServerError, e.StatusCode == http.StatusTooManyRequests,
		e.Code == "RequestTimeout", e.Code == "BadDigest":
		return transient{err}
	default:
		return fmt.Errorf("%s: %w", e.Code, err)
	}
}
