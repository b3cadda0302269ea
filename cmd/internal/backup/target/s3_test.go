package target

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/backup/target/s3test"
)

// served is a server on loopback, and an environment without the machine's settings for AWS.
type served struct{ *s3test.Server }

func serve(t *testing.T) served {
	s := s3test.Start(t)
	for name, value := range s.Environment(t) {
		t.Setenv(name, value)
	}
	return served{s}
}

// try opens a target whose every connection goes to the server, whatever host it names.
func (s served) try(prefix string, o Options) (Target, error) {
	o.Timeout = cmp.Or(o.Timeout, time.Minute)
	o.dial = func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, strings.TrimPrefix(s.URL, "http://"))
	}
	return Open("s3://"+s3test.Bucket+"/"+prefix, o)
}

func (s served) open(t *testing.T, prefix string, o Options) Target {
	t.Helper()
	b, err := s.try(prefix, o)
	require.NoError(t, err)
	return b
}

// lastPut stores a file, and returns the request.
func (s served) lastPut(t *testing.T, b Target) *http.Request {
	t.Helper()
	var last atomic.Pointer[http.Request]
	s.SetHook(func(_ http.ResponseWriter, r *http.Request, _ string) bool { last.Store(r); return false })
	require.NoError(t, b.Put(t.Context(), "f", []byte("x")))
	return last.Load()
}

func writeAWSFile(t *testing.T, variable, text string) {
	path := filepath.Join(t.TempDir(), "file")
	require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
	t.Setenv(variable, path)
}

func TestS3WithoutCredentials(t *testing.T) {
	s := serve(t)
	t.Setenv("AWS_ACCESS_KEY_ID", "")
	_, err := s.try("", Options{})
	require.ErrorContains(t, err, "set AWS_ACCESS_KEY_ID")
}

func TestS3Errors(t *testing.T) {
	s := serve(t)
	for _, c := range []struct {
		status     int
		code, text string // no text: the error comes once, and the retry succeeds
		kind       error
	}{
		{403, "SignatureDoesNotMatch", "refuses the credentials", nil}, {404, "NoSuchBucket", "create it first", nil},
		{507, "XMinioStorageFull", "is full", ErrFull}, {403, "QuotaExceeded", "is full", ErrFull},
		{403, "InvalidObjectState", "archive", ErrArchived}, {403, "AccessDenied", "denies access", ErrRefused},
		{409, "FileImmutable", "protects the file", ErrRefused}, {400, "AuthorizationHeaderMalformed", "AWS_REGION", nil},
		{503, "SlowDown", "", nil}, {408, "Timeout", "", nil}, {409, "OperationAborted", "", nil}, {400, "ExpiredToken", "", nil},
	} {
		var failed atomic.Bool
		s.SetHook(func(w http.ResponseWriter, _ *http.Request, _ string) bool {
			return (c.text != "" || !failed.Swap(true)) && s3test.Refuse(w, c.status, c.code)
		})
		err := s.open(t, "", Options{}).Put(t.Context(), c.code, []byte("x"))
		if c.text == "" {
			require.NoError(t, err)
			require.Contains(t, s.Objects(), c.code)
			continue
		}
		require.ErrorContains(t, err, c.text)
		if c.kind != nil {
			require.ErrorIs(t, err, c.kind)
		}
	}
}

func TestS3ThatHangs(t *testing.T) {
	s := serve(t)
	s.SetHook(func(_ http.ResponseWriter, r *http.Request, _ string) bool { <-r.Context().Done(); return true })
	_, err := s.open(t, "prefix", Options{Timeout: 20 * time.Millisecond}).List(t.Context())
	require.ErrorContains(t, err, "cannot list s3://backups/prefix within 20ms")
	require.ErrorIs(t, err, ErrTimeout)
}

func TestS3RepeatsAStalledRequest(t *testing.T) {
	s := serve(t)
	s.Store("f", []byte("whole"))
	b := s.open(t, "", Options{Timeout: 600 * time.Millisecond}).(retryingTarget)
	b.timeout = time.Minute // only the limit for a stall stays short
	var requests atomic.Int64
	s.SetHook(func(w http.ResponseWriter, r *http.Request, _ string) bool {
		switch requests.Add(1) {
		case 1: // before the answer
		case 2: // in its body
			w.Header().Set("Last-Modified", time.Unix(1, 0).UTC().Format(http.TimeFormat))
			fmt.Fprint(w, "wh")
			w.(http.Flusher).Flush()
		default:
			return false
		}
		<-r.Context().Done()
		return true
	})
	data, err := b.Get(t.Context(), "f", 0, 9)
	require.NoError(t, err)
	require.Equal(t, "whole", string(data))
}

func TestS3FollowsTheRegion(t *testing.T) {
	s := serve(t)
	for status, code := range map[int]string{400: "AuthorizationHeaderMalformed", 301: "PermanentRedirect"} {
		for _, configured := range []string{"", "wrong"} {
			t.Setenv("AWS_REGION", configured)
			s.SetHook(func(w http.ResponseWriter, r *http.Request, _ string) bool {
				if r.URL.Query().Has("location") {
					return s3test.Refuse(w, 403, "AccessDenied")
				}
				w.Header().Set("X-Amz-Bucket-Region", "right")
				return !strings.Contains(r.Header.Get("Authorization"), "/right/s3/") && s3test.Refuse(w, status, code)
			})
			_, err := s.open(t, "", Options{}).List(t.Context())
			require.NoError(t, err)
			require.NoError(t, s.open(t, "", Options{}).Put(t.Context(), "f", []byte("x")))
		}
	}
}

func TestS3ReadsTheProfile(t *testing.T) {
	s := serve(t)
	for _, name := range []string{"AWS_ENDPOINT_URL", "AWS_REGION", "AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"} {
		t.Setenv(name, "")
	}
	writeAWSFile(t, "AWS_CONFIG_FILE", `[default]
region = first
endpoint_url = http://plain.test
[profile other]
region = second
endpoint_url = http://plain.test
services = own
s3 =
  addressing_style = virtual
[services own]
s3 =
  endpoint_url = http://own.test
`)
	keys := "[default]\naws_access_key_id=%s\naws_secret_access_key=s\n[other]\naws_access_key_id=b\naws_secret_access_key=s\n"
	writeAWSFile(t, "AWS_SHARED_CREDENTIALS_FILE", fmt.Sprintf(keys, "old"))
	b := s.open(t, "p", Options{})
	r := s.lastPut(t, b)
	require.Equal(t, "plain.test/backups/p/f", r.Host+r.URL.Path)
	require.Regexp(t, "Credential=old/.*/first/s3", r.Header.Get("Authorization"))
	writeAWSFile(t, "AWS_SHARED_CREDENTIALS_FILE", fmt.Sprintf(keys, "new"))
	require.Contains(t, s.lastPut(t, b).Header.Get("Authorization"), "Credential=new/", "an open target reads its keys again")

	t.Setenv("AWS_PROFILE", "other")
	r = s.lastPut(t, s.open(t, "p", Options{}))
	require.Equal(t, "backups.own.test/p/f", r.Host+r.URL.Path)
	require.Contains(t, r.Header.Get("Authorization"), "/second/s3")
	r = s.lastPut(t, s.open(t, "p", Options{Region: "flag", Addressing: AddressingPath}))
	require.Equal(t, "own.test", r.Host)
	require.Contains(t, r.Header.Get("Authorization"), "/flag/s3")
}

func TestS3ServerSideEncryption(t *testing.T) {
	s := serve(t)
	for want, o := range map[string]Options{" ": {}, "AES256 ": {SSE: "AES256"}, "aws:kms ": {SSE: "aws:kms"}, "aws:kms id": {KMSKey: "id"}} {
		h := s.lastPut(t, s.open(t, "", o)).Header
		require.Equal(t, want, h.Get("X-Amz-Server-Side-Encryption")+" "+h.Get("X-Amz-Server-Side-Encryption-Aws-Kms-Key-Id"))
	}
	_, err := s.try("", Options{SSE: "AES256", KMSKey: "id"})
	require.Error(t, err)
}

func TestS3ThatForbidsOverwrites(t *testing.T) {
	s := serve(t)
	s.SetHook(func(w http.ResponseWriter, r *http.Request, _ string) bool {
		return r.Method == http.MethodPut && r.Header.Get("If-None-Match") != "*" && s3test.Refuse(w, 403, "AccessDenied")
	})
	b := s.open(t, "", Options{})
	require.NoError(t, b.Put(t.Context(), "f", []byte("first")))
	require.NoError(t, b.Put(t.Context(), "f", []byte("first")), "the repeat of a request whose answer was lost")
	require.ErrorIs(t, b.Put(t.Context(), "f", []byte("firs")), ErrRefused)
	require.Equal(t, "first", string(s.Objects()["f"]))
}

func TestSpellingsOfAPrefix(t *testing.T) {
	s := serve(t)
	s.Store("a/b/f", nil)
	s.Store("old//place/g", nil)
	for prefix, want := range map[string]string{"a/b": "f", "/a/b/": "f", "a//b": "f", "./a/./b": "f", "a/c/../b": "f", "old//place": "g"} {
		sizes, err := s.open(t, prefix, Options{}).List(t.Context())
		require.NoError(t, err)
		require.Equal(t, map[string]int64{want: 0}, sizes, prefix)
	}
}
