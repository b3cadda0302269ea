// Package s3test is an S3 server for tests. It has one bucket in memory, listens on loopback, and checks no signatures.
package s3test

import (
	"bytes"
	"cmp"
	"encoding/xml"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/kringdb/kring/internal/backoff"
)

// Bucket is the name of the bucket.
const Bucket = "backups"

// Hook runs before the server handles a request for a key. It returns true if it has answered.
type Hook func(w http.ResponseWriter, r *http.Request, key string) bool

// Server is the server. It is safe for concurrent use.
type Server struct {
	URL string

	mu         sync.Mutex
	objects    map[string][]byte
	sortedKeys []string // the keys of objects; nil: they must be sorted again
	hook       Hook
	pageDelay  time.Duration
	listStats  ListStats
}

// PageSize is how many names the page of a listing has at most, as at Amazon.
const PageSize = 1000

// ListStats counts the pages of listings, and their names.
type ListStats struct{ Pages, Names int }

// ListStats returns what the server has listed so far.
func (s *Server) ListStats() ListStats {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.listStats
}

// SetPageDelay sets how long a full page of a listing takes. A shorter one takes its share of that.
func (s *Server) SetPageDelay(d time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.pageDelay = d
}

// Start starts a server that ends with the test.
func Start(t testing.TB) *Server {
	s := &Server{objects: map[string][]byte{}}
	server := httptest.NewServer(s)
	t.Cleanup(server.Close)
	s.URL = server.URL
	return s
}

// Environment returns the variables with which a client uses this server, and none of the machine's settings for AWS.
func (s *Server) Environment(t testing.TB) map[string]string {
	none := filepath.Join(t.TempDir(), "none")
	return map[string]string{
		"AWS_ENDPOINT_URL": s.URL, "AWS_ACCESS_KEY_ID": "key", "AWS_SECRET_ACCESS_KEY": "secret", "AWS_REGION": "test",
		"AWS_SHARED_CREDENTIALS_FILE": none, "AWS_CONFIG_FILE": none, "AWS_ENDPOINT_URL_S3": "", "AWS_ACCESS_KEY": "", "AWS_SECRET_KEY": "",
		"AWS_SESSION_TOKEN": "", "AWS_DEFAULT_REGION": "", "AWS_PROFILE": "", "AWS_CA_BUNDLE": "",
	}
}

// SetHook replaces the hook; nil: none.
func (s *Server) SetHook(h Hook) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.hook = h
}

// Objects returns the objects by key. The caller must not modify their bytes.
func (s *Server) Objects() map[string][]byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.objects)
}

// Store adds an object.
func (s *Server) Store(key string, data []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.objects[key], s.sortedKeys = data, nil
}

// Refuse answers with an error of S3, and returns true.
func Refuse(w http.ResponseWriter, status int, code string) bool {
	w.WriteHeader(status)
	fmt.Fprintf(w, "<Error><Code>%s</Code><Message>refused</Message></Error>", code)
	return true
}

func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	key := strings.TrimPrefix(r.URL.Path, "/")
	if !strings.HasPrefix(r.Host, Bucket+".") {
		_, key, _ = strings.Cut(key, "/")
	}
	body, err := io.ReadAll(r.Body)
	s.mu.Lock()
	hook := s.hook
	s.mu.Unlock()
	if err != nil || hook != nil && hook(w, r, key) {
		return
	}
	w.Header().Set("ETag", `"0"`)
	s.mu.Lock()
	data, exists := s.objects[key]
	s.mu.Unlock()
	switch {
	case r.URL.Query().Has("location"):
		fmt.Fprint(w, "<LocationConstraint></LocationConstraint>")
	case r.Method == http.MethodPut && exists && r.Header.Get("If-None-Match") == "*":
		Refuse(w, http.StatusPreconditionFailed, "PreconditionFailed")
	case r.Method == http.MethodPut:
		s.Store(key, body)
	case r.Method == http.MethodDelete:
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.objects, key)
		s.sortedKeys = nil
		w.WriteHeader(http.StatusNoContent)
	case key == "":
		s.list(w, r)
	case !exists:
		Refuse(w, http.StatusNotFound, "NoSuchKey")
	default:
		http.ServeContent(w, r, "", time.Unix(1, 0), bytes.NewReader(data))
	}
}

type item struct {
	Key  string
	Size int
}

type page struct {
	XMLName               xml.Name `xml:"ListBucketResult"`
	Contents              []item
	IsTruncated           bool
	NextContinuationToken string `xml:",omitempty"`
}

func (s *Server) list(w http.ResponseWriter, r *http.Request) {
	query := r.URL.Query()
	result, delay := s.page(query.Get("prefix"), cmp.Or(query.Get("continuation-token"), query.Get("start-after")))
	if !backoff.Sleep(r.Context(), delay) || xml.NewEncoder(w).Encode(result) != nil {
		panic(http.ErrAbortHandler)
	}
}

// page returns the next page of a listing, and the time that it takes.
func (s *Server) page(prefix, after string) (result page, _ time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.sortedKeys == nil {
		s.sortedKeys = slices.Sorted(maps.Keys(s.objects))
	}
	first, _ := slices.BinarySearch(s.sortedKeys, max(prefix, after+"\x00"))
	for _, key := range s.sortedKeys[first:] {
		rest, ok := strings.CutPrefix(key, prefix)
		if !ok {
			break
		}
		if strings.Contains(rest, "/") {
			continue
		}
		if len(result.Contents) == PageSize {
			result.IsTruncated, result.NextContinuationToken = true, result.Contents[PageSize-1].Key
			break
		}
		result.Contents = append(result.Contents, item{key, len(s.objects[key])})
	}
	s.listStats = ListStats{s.listStats.Pages + 1, s.listStats.Names + len(result.Contents)}
	return result, s.pageDelay * time.Duration(len(result.Contents)) / PageSize
}
