package target

import (
	"cmp"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/encrypt"
	"gopkg.in/ini.v1"
)

const defaultEndpoint = "https://s3.amazonaws.com"

// awsProfile has the settings of the selected profile in ~/.aws/config and ~/.aws/credentials. A setting that is nested
// below s3 has a name such as s3.addressing_style.
type awsProfile map[string]string

func readProfile() (awsProfile, error) {
	name, p := cmp.Or(os.Getenv("AWS_PROFILE"), "default"), awsProfile{}
	config, err := readAWSFile("AWS_CONFIG_FILE", "config")
	if err != nil {
		return nil, err
	}
	shared, err := readAWSFile("AWS_SHARED_CREDENTIALS_FILE", "credentials")
	if err != nil {
		return nil, err
	}
	if name == "default" {
		p.add(config.Section(name))
	}
	p.add(config.Section("profile " + name))
	p.add(shared.Section(name))
	if services := p["services"]; services != "" {
		p.add(config.Section("services " + services))
	}
	return p, nil
}

// readAWSFile returns an empty file if there is none, or if it belongs to another user.
func readAWSFile(variable, name string) (*ini.File, error) {
	path := os.Getenv(variable)
	if home := os.Getenv("HOME"); path == "" && home != "" {
		path = filepath.Join(home, ".aws", name)
	}
	f, err := ini.LoadSources(ini.LoadOptions{AllowNestedValues: true, SkipUnrecognizableLines: true}, path)
	switch {
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, fs.ErrPermission):
		return ini.Empty(), nil
	case err != nil:
		return nil, fmt.Errorf("cannot read %s: %w", path, err)
	}
	return f, nil
}

func (p awsProfile) add(section *ini.Section) {
	for _, key := range section.Keys() {
		p[key.Name()] = key.String()
		for _, line := range key.NestedValues() {
			name, value, _ := strings.Cut(line, "=")
			p[key.Name()+"."+strings.TrimSpace(name)] = strings.TrimSpace(value)
		}
	}
}

// clientOptions returns the host of the server and the options of its client. Flags take precedence over the environment,
// and the environment over the profile, as for the aws command.
func clientOptions(o Options) (host string, _ minio.Options, _ error) {
	p, err := readProfile()
	if err != nil {
		return "", minio.Options{}, err
	}
	u, err := url.Parse(cmp.Or(o.Endpoint, os.Getenv("AWS_ENDPOINT_URL_S3"), os.Getenv("AWS_ENDPOINT_URL"), p["s3.endpoint_url"], p["endpoint_url"], defaultEndpoint))
	if err != nil || !isEndpoint(u) {
		return "", minio.Options{}, errors.New("write the S3 endpoint as https://HOST or http://HOST:PORT, without a path or a password")
	}
	addressing := cmp.Or(o.Addressing, p["s3.addressing_style"], AddressingAuto)
	lookup, ok := map[string]minio.BucketLookupType{
		AddressingAuto: minio.BucketLookupAuto, AddressingPath: minio.BucketLookupPath, AddressingVirtual: minio.BucketLookupDNS,
	}[addressing]
	if !ok {
		return "", minio.Options{}, fmt.Errorf("the S3 addressing is %q: give auto, path or virtual", addressing)
	}
	keys, err := findCredentials(o.UseCloudRole)
	if err != nil {
		return "", minio.Options{}, err
	}
	transport, err := newTransport(u.Scheme == "https", cmp.Or(os.Getenv("AWS_CA_BUNDLE"), p["ca_bundle"]))
	if err != nil {
		return "", minio.Options{}, err
	}
	if o.dial != nil {
		transport.DialContext, transport.Proxy = o.dial, nil
	}
	return u.Host, minio.Options{
		Creds: keys, Secure: u.Scheme == "https", BucketLookup: lookup, Transport: stallDetector{transport, o.Timeout / stallTimeoutDivisor},
		Region:     cmp.Or(o.Region, os.Getenv("AWS_REGION"), os.Getenv("AWS_DEFAULT_REGION"), p["region"]),
		MaxRetries: 1, // retryingTarget retries, and keeps the reason
	}, nil
}

// newTransport returns a transport that also trusts the authorities in the file bundle, if that is not empty.
func newTransport(secure bool, bundle string) (*http.Transport, error) {
	transport, err := minio.DefaultTransport(secure)
	if err != nil || !secure || bundle == "" {
		return transport, err
	}
	text, err := os.ReadFile(bundle)
	if err != nil {
		return nil, fmt.Errorf("the authorities for S3: %w", err)
	}
	config := transport.TLSClientConfig
	if config.RootCAs == nil {
		if config.RootCAs, err = x509.SystemCertPool(); err != nil {
			return nil, err
		}
	}
	if !config.RootCAs.AppendCertsFromPEM(text) {
		return nil, fmt.Errorf("%s has no certificate", bundle)
	}
	return transport, nil
}

// findCredentials asks the cloud's metadata service only if role is set. Outside a cloud, that request hangs or reaches
// an unknown host.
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

// serverSideEncryption returns the encryption that uploads request from the server; nil: none.
func serverSideEncryption(o Options) (encrypt.ServerSide, error) {
	switch {
	case o.SSE == "" && o.KMSKey == "":
		return nil, nil
	case o.SSE == "" || strings.EqualFold(o.SSE, "aws:kms"):
		return encrypt.NewSSEKMS(o.KMSKey, nil)
	case strings.EqualFold(o.SSE, "AES256") && o.KMSKey == "":
		return encrypt.NewSSE(), nil
	}
	return nil, fmt.Errorf("--s3-sse %q: give AES256 or aws:kms; --s3-kms-key needs aws:kms", o.SSE)
}

// isEndpoint reports whether u names an HTTP server, without a user or a path.
func isEndpoint(u *url.URL) bool {
	isHTTP := u.Scheme == "http" || u.Scheme == "https"
	onlyHost := u.Host != "" && u.User == nil && strings.Trim(u.Path, "/") == ""
	return isHTTP && onlyHost
}
