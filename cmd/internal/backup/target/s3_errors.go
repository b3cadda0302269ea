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
	// immutableCodes matches the codes with which servers refuse to overwrite or delete an object.
	immutableCodes = regexp.MustCompile(`(?i)AlreadyExists|Immutable|Locked|Retention|WORM|PreconditionFailed|MethodNotAllowed`)
	// badCredentialCodes matches the codes for credentials that are wrong or have expired.
	badCredentialCodes = regexp.MustCompile(`InvalidAccessKeyId|SignatureDoesNotMatch|ExpiredToken|InvalidToken|TokenRefreshRequired`)
	expectedRegion     = regexp.MustCompile(`expecting '([^']+)'`)
	regionName         = regexp.MustCompile(`^[A-Za-z0-9_-]{1,40}$`)
)

// explainS3Error says what to do about an error, and marks those that may pass.
func explainS3Error(err error) error {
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
		return targetFullError(fmt.Errorf("%s: %w", e.Code, err))
	case e.Code == "InvalidObjectState":
		return fmt.Errorf("%w: bring it back with the tools of the storage service (%s: %w)", ErrArchived, e.Code, err)
	case e.Code == "RequestTimeTooSkewed":
		return fmt.Errorf("the clocks of this machine and the server differ too much (%s: %w)", e.Code, err)
	case isRegionError(e):
		return fmt.Errorf("the bucket is in another region: set AWS_REGION or --s3-region (%s: %w)", e.Code, err)
	case immutableCodes.MatchString(e.Code), strings.Contains(e.Message, "WORM"):
		return kindError{fmt.Errorf("the bucket protects the file (%s: %w)", e.Code, err), ErrRefused}
	case isCredentialsError(e):
		return fmt.Errorf("the server refuses the credentials: check the keys (%s: %w)", e.Code, err)
	case e.StatusCode == http.StatusForbidden:
		return kindError{fmt.Errorf("the server denies access: check the rights of the keys, and the bucket's policy (%s: %w)", e.Code, err), ErrRefused}
	case e.StatusCode == http.StatusConflict: // if it lasts, it is a rule of the bucket
		return transientError{kindError{err, ErrRefused}}
	case e.StatusCode == 0, e.StatusCode >= http.StatusInternalServerError && e.StatusCode != http.StatusNotImplemented,
		e.StatusCode == http.StatusTooManyRequests, e.StatusCode == http.StatusRequestTimeout,
		e.Code == "RequestTimeout", e.Code == "BadDigest", e.Code == "IncompleteBody":
		return transientError{err}
	default:
		return fmt.Errorf("%s: %w", e.Code, err)
	}
}

func isRegionError(e minio.ErrorResponse) bool {
	switch e.Code {
	case minio.AuthorizationHeaderMalformed, minio.InvalidRegion, "IllegalLocationConstraintException":
		return true
	}
	return e.StatusCode == http.StatusMovedPermanently || e.StatusCode == http.StatusTemporaryRedirect
}

// redirectRegion returns the region to which a refusal points; empty: none.
func redirectRegion(e minio.ErrorResponse) string {
	region := e.Region
	if m := expectedRegion.FindStringSubmatch(e.Message); region == "" && m != nil {
		region = m[1]
	}
	if !regionName.MatchString(region) || !isRegionError(e) && e.StatusCode != http.StatusForbidden {
		return ""
	}
	return region
}

// isCredentialsError reports whether the server does not accept the credentials at all.
func isCredentialsError(e minio.ErrorResponse) bool {
	return badCredentialCodes.MatchString(e.Code) || e.StatusCode == http.StatusUnauthorized
}
