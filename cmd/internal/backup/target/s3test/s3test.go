// Package s3test is an S3 server for tests. It has one bucket in memory, listens on loopback, and checks no signatures.
package s3test

import (
	"bytes"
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
)

// Bucket is the name of the bucket.
const Bucket = "backups"

// Hook runs before the server handles a request for a key. It returns true if it has answered.
type Hook func(w http.ResponseWriter, r *http.Request, key string) bool

// Server is the server. It is safe for concurrent use.
type Server struct {
	URL string

	mu      sync.Mutex
	objects map[string][]byte
	hook    Hook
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
	s.objects[key] = data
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
	switch data, exists := s.Objects()[key]; {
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
		w.WriteHeader(http.StatusNoContent)
	case key == "":
		s.list(w, r.URL.Query().Get("prefix"))
	case !exists:
		Refuse(w, http.StatusNotFound, "NoSuchKey")
	default:
		http.ServeContent(w, r, "", time.Unix(1, 0), bytes.NewReader(data))
	}
}

func (s *Server) list(w http.ResponseWriter, prefix string) {
	type item struct {
		Key  string
		Size int
	}
	var result struct {
		XMLName  xml.Name `xml:"ListBucketResult"`
		Contents []item
	}
	objects := s.Objects()
	for _, key := range slices.Sorted(maps.Keys(objects)) {
		if rest, ok := strings.CutPrefix(key, prefix); ok && !strings.Contains(rest, "/") {
			result.Contents = append(result.Contents, item{key, len(objects[key])})
		}
	}
	if err := xml.NewEncoder(w).Encode(result); err != nil {
		panic(http.ErrAbortHandler)
	}
}
