package target

import (
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/minio/minio-go/v7/pkg/s3utils"
)

// Location is a parsed location.
type Location struct {
	Bucket string // empty: Path is in the file system
	Path   string // absolute, or the prefix in the bucket without slashes at its ends
}

// String returns the location as Target.String does.
func (l Location) String() string {
	if l.Bucket == "" {
		return l.Path
	}
	return strings.TrimSuffix("s3://"+l.Bucket+"/"+l.Path, "/")
}

// mistakenLocations are locations that are valid names of directories, but are meant as something else. A backup would create a
// local directory of that name, and report success.
var mistakenLocations = []struct {
	pattern *regexp.Regexp
	advice  string
}{
	{regexp.MustCompile(`^(?i:s3:|s3//|arn:|[^/]*\.amazonaws\.com(/|$))`), "write s3://BUCKET/PREFIX"},
	{regexp.MustCompile(`^-$`), "backups of the keys cannot go to standard output"},
	{regexp.MustCompile(`^~`), "only ~/ stands for a home directory"},
	{regexp.MustCompile(`\$[{(]|(^|/)\$[A-Za-z_]|%[A-Za-z_]{2,}%`), "nothing has replaced its variable"},
	{regexp.MustCompile(`^[\s"'=]|[\s"']$`), "it has a space, a quote or = at one end"},
	{regexp.MustCompile(`^\\\\|^[^/]*:|^[^/]+@[^/]+\.[A-Za-z]{2,}(/|$)`), "mount other machines as a directory, or write s3://BUCKET/PREFIX"},
}

var (
	// hasPassword matches USER:PASSWORD@HOST, and a URL with a user, which may be a token. A password may
	// contain slashes.
	hasPassword = regexp.MustCompile(`^\w+://[^/]*@|^\w+://[^/]*:.*@|^[^/:]+:([^/].*)?@`)
	// hasSecretQuery matches the queries with which other tools take credentials.
	hasSecretQuery = regexp.MustCompile(`(?i)\?.*(key|secret|token|password|signature|credential)[\w-]*=`)
)

// timeOfDay matches the colons in a name such as kring-2026-03-01T04:00:00+01:00.
var timeOfDay = regexp.MustCompile(`([-T_ +]|^)\d\d:\d\d(:\d\d)?`)

// Parse checks a location. If existing is set, it accepts any name that exists in the file system.
func Parse(location string, existing bool) (Location, error) {
	scheme, rest, isURL := strings.Cut(location, "://")
	secret := hasPassword.MatchString(timeOfDay.ReplaceAllString(location, "0"))
	switch {
	case secret && (!existing || !exists(location)): // the other errors quote the location
		return Location{}, errors.New("TARGET must not contain credentials: write s3://BUCKET/PREFIX, and set " +
			"AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. For a local directory of this name, begin it with ./")
	case isURL && strings.EqualFold(scheme, "s3"):
		bucket, prefix, _ := strings.Cut(rest, "/")
		if hasSecretQuery.MatchString(rest) { // as a part of the prefix, it would appear in messages and the status
			return Location{}, errors.New("write s3://BUCKET/PREFIX without a query: credentials come from " +
				"AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, and the server from --s3-endpoint")
		}
		if err := s3utils.CheckValidBucketName(bucket); err != nil {
			return Location{}, fmt.Errorf("write s3://BUCKET/PREFIX: %w", err)
		}
		return Location{Bucket: bucket, Path: strings.Trim(prefix, "/")}, nil
	case isURL && strings.EqualFold(scheme, "file") && strings.HasPrefix(rest, "/"):
		path, err := url.PathUnescape(rest)
		return Location{Path: filepath.Clean(path)}, err
	case isURL || location == "":
		shown, _, _ := strings.Cut(location, "?") // a query may have a signature or a key
		return Location{}, fmt.Errorf("%q is no target: give a directory or s3://BUCKET/PREFIX, and the URL of a "+
			"server in --s3-endpoint", shown)
	case location == "~" || strings.HasPrefix(location, "~/"):
		home, err := os.UserHomeDir()
		if err != nil {
			return Location{}, fmt.Errorf("%q: %w: write the whole path", location, err)
		}
		return Location{Path: filepath.Join(home, location[1:])}, nil
	}
	if err := checkLocal(location); err != nil && (!existing || !exists(location)) {
		return Location{}, err
	}
	path, err := filepath.Abs(location)
	return Location{Path: path}, err
}

// checkLocal refuses a location that is probably not meant as a path on this machine. A leading ./ says that it is.
func checkLocal(location string) error {
	if strings.HasPrefix(location, "./") {
		return nil
	}
	if server, isShare := strings.CutPrefix(location, "//"); isShare {
		if server, _, _ = strings.Cut(server, "/"); !exists("/" + server) {
			return fmt.Errorf("%q is no target: mount the share, and give its directory", location)
		}
	}
	for _, m := range mistakenLocations {
		switch {
		case !m.pattern.MatchString(timeOfDay.ReplaceAllString(location, "0")):
		case !filepath.IsAbs(location):
			return fmt.Errorf("%q is no target: %s. For a local directory of this name, write ./%[1]s", location, m.advice)
		case !exists(location):
			return fmt.Errorf("%q is no target: %s. If this name is right, create the directory first", location, m.advice)
		}
	}
	return nil
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}
