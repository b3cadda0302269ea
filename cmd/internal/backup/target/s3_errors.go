package target

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"regexp"
	"strings"

	"github.com/minio/minio-go/v7"
)

var (
	// immutable matches the codes with which servers refuse to overwrite or delete an object.
	immutable = regexp.MustCompile(`(?i)AlreadyExists|Immutable|Locked|Retention|WORM|PreconditionFailed|MethodNotAllowed`)
	// wrongKeys matches the codes for credentials that are wrong or have expired.
	wrongKeys      = regexp.MustCompile(`InvalidAccessKeyId|SignatureDoesNotMatch|ExpiredToken|InvalidToken|TokenRefreshRequired`)
	expectedRegion = regexp.MustCompile(`expecting '([^']+)'`)
	regionName     = regexp.MustCompile(`^[A-Za-z0-9_-]{1,40}$`)
)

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
	case e.StatusCode == http.StatusInsufficientStorage, strings.Contains(e.Code, "Quota"), strings.Contains(e.Message, "cap exceeded"):
		return full(fmt.Errorf("%s: %w", e.Code, err))
	case e.Code == "InvalidObjectState":
		return fmt.Errorf("%w: bring it back with the tools of the storage service (%s: %w)", ErrArchived, e.Code, err)
	case e.Code == "RequestTimeTooSkewed":
		return fmt.Errorf("the clocks of this machine and the server differ too much (%s: %w)", e.Code, err)
	case aboutRegion(e):
		return fmt.Errorf("the bucket is in another region: set AWS_REGION or --s3-region (%s: %w)", e.Code, err)
	case immutable.MatchString(e.Code), strings.Contains(e.Message, "WORM"):
		return ofKind{fmt.Errorf("the bucket protects the file (%s: %w)", e.Code, err), ErrRefused}
	case aboutCredentials(e):
		return fmt.Errorf("the server refuses the credentials: check the keys (%s: %w)", e.Code, err)
	case e.StatusCode == http.StatusForbidden:
		return ofKind{fmt.Errorf("the server denies access: check the rights of the keys, and the bucket's policy (%s: %w)", e.Code, err), ErrRefused}
	case e.StatusCode == http.StatusConflict: // if it lasts, it is a rule of the bucket
		return transient{ofKind{err, ErrRefused}}
	case e.StatusCode == 0, e.StatusCode >= http.StatusInternalServerError && e.StatusCode != http.StatusNotImplemented,
		e.StatusCode == http.StatusTooManyRequests, e.StatusCode == http.StatusRequestTimeout,
		e.Code == "RequestTimeout", e.Code == "BadDigest", e.Code == "IncompleteBody":
		return transient{err}
	default:
		return fmt.Errorf("%s: %w", e.Code, err)
	}
}

func aboutRegion(e minio.ErrorResponse) bool {
	switch e.Code {
	case minio.AuthorizationHeaderMalformed, minio.InvalidRegion, "IllegalLocationConstraintException":
		return true
	}
	return e.StatusCode == http.StatusMovedPermanently || e.StatusCode == http.StatusTemporaryRedirect
}

// namedRegion returns the region to which a refusal points; empty: none.
func namedRegion(e minio.ErrorResponse) string {
	region := e.Region
	if m := expectedRegion.FindStringSubmatch(e.Message); region == "" && m != nil {
		region = m[1]
	}
	if !regionName.MatchString(region) || !aboutRegion(e) && e.StatusCode != http.StatusForbidden {
		return ""
	}
	return region
}

// aboutCredentials reports whether the server does not accept the credentials at all.
func aboutCredentials(e minio.ErrorResponse) bool {
	return wrongKeys.MatchString(e.Code) || e.StatusCode == http.StatusUnauthorized
}
