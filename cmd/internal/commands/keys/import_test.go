package keys

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/cli/clitest"
	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/cmd/internal/records/importer"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	"github.com/kringdb/kring/internal/wording"
	"github.com/kringdb/kring/proto/kverr"
)

// fakeStore answers batches as a gateway does. fail may refuse a line, for which it returns the answer.
type fakeStore struct {
	mu      sync.Mutex
	cluster string
	lines   []string          // keys in the order in which they arrived
	values  map[string]string // JSON texts
	fail    func(request int, line *api.BatchLine) *api.BatchAnswer
	batches int
}

func (s *fakeStore) start(t *testing.T) string {
	t.Helper()
	s.values = map[string]string{}
	server := httptest.NewServer(s)
	t.Cleanup(server.Close)
	return server.URL
}

// ServeHTTP implements http.Handler.
func (s *fakeStore) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if r.URL.Path == api.ClusterPath {
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprintf(w, `{"cluster_id":%q}`, s.cluster)
		return
	}
	s.batches++
	total := api.BatchTotal{}
	out := json.NewEncoder(w)
	for lines := bufio.NewScanner(r.Body); lines.Scan(); {
		total.Lines++
		var line api.BatchLine
		if err := json.Unmarshal(lines.Bytes(), &line); err != nil {
			panic(err)
		}
		if s.fail != nil {
			if a := s.fail(s.batches, &line); a != nil {
				a.Line, a.Error = total.Lines, "no"
				total.Failed++
				_ = out.Encode(a) // the client sees it
				if a.Outcome != "unknown" {
					continue
				}
			}
		}
		s.lines = append(s.lines, line.Key)
		s.values[line.Key] = string(line.Value)
	}
	_ = out.Encode(total) // the client sees it
}

// TestImportKeepsTheOrderOfAKey: records that fail for the moment are sent again, and never put an old value over a new
// one.
func TestImportKeepsTheOrderOfAKey(t *testing.T) {
	var lines strings.Builder
	for _, change := range strings.Fields("k1 x1 k2 k3 x2") {
		fmt.Fprintf(&lines, "{\"key\":%q,\"value\":%q}\n", change[:1], change[1:])
	}
	path := clitest.File(t, "changes.ndjson", lines.String())
	for outcome, arrived := range map[string]string{
		"none":    "k k x",               // later records have replaced those that failed
		"unknown": "k x k k x k x k k x", // all again, because the first ones may take effect late
	} {
		s := &fakeStore{cluster: "c1", fail: func(request int, line *api.BatchLine) *api.BatchAnswer {
			if request == 1 && string(line.Value) == `"1"` {
				return &api.BatchAnswer{Code: "busy", Retryable: true, Outcome: kverr.Outcome(outcome)}
			}
			return nil
		}}
		code, _, errs := kring("import", path, "--addr", s.start(t))
		require.Equal(t, exit.OK, code, errs)
		require.Equal(t, map[string]string{"k": `"3"`, "x": `"2"`}, s.values)
		require.Equal(t, strings.Fields(arrived), s.lines, outcome)
		require.Contains(t, errs, "2 keys")
		require.Contains(t, errs, "3 of 5 records have replaced earlier ones with the same key, the first in line 3")
	}
}

// TestImportStopsAtARefusedRecord: those before it are stored, and the counts are true.
func TestImportStopsAtARefusedRecord(t *testing.T) {
	s := &fakeStore{cluster: "c1", fail: func(request int, line *api.BatchLine) *api.BatchAnswer {
		switch {
		case line.Key == "b":
			return &api.BatchAnswer{Code: "value_too_large"}
		case line.Key == "a" && request == 1:
			return &api.BatchAnswer{Code: "busy", Retryable: true}
		}
		return nil
	}}
	code, _, errs := kring("import", clitest.File(t, "t.csv", "key,value\na,1\nb,2\nc,3\n"), "--addr", s.start(t))
	require.Equal(t, exit.Failed, code)
	require.Contains(t, errs, "line 3: no (value_too_large)")
	require.Contains(t, errs, "stored: 2 records with 2 keys; refused by the cluster: 1")
	require.Equal(t, map[string]string{"a": `"1"`, "c": `"3"`}, s.values)
}

// TestRepeatedImportStoresAllRecords, because those of the interrupted run may have been deleted or changed since.
func TestRepeatedImportStoresAllRecords(t *testing.T) {
	var text strings.Builder
	const all = importer.MaxRequestRecords + 10
	for i := range all {
		fmt.Fprintf(&text, "{\"key\":\"%d\",\"value\":\"\"}\n", i)
	}
	path := clitest.File(t, "all.ndjson", text.String())
	last := fmt.Sprint(importer.MaxRequestRecords + 5)
	s := &fakeStore{cluster: "c1", fail: func(_ int, line *api.BatchLine) *api.BatchAnswer {
		if line.Key == last {
			return &api.BatchAnswer{Code: "value_too_large"}
		}
		return nil
	}}
	address := s.start(t)
	code, _, errs := kring("import", path, "--addr", address)
	require.Equal(t, exit.Failed, code, errs)
	s.fail, s.values = nil, map[string]string{}
	code, _, errs = kring("import", path, "--addr", address)
	require.Equal(t, exit.OK, code, errs)
	require.Len(t, s.values, all)
}

// TestImportPassesABodyLimit: a proxy refuses no request at the usual limit, and only a few at a lower one.
func TestImportPassesABodyLimit(t *testing.T) {
	var text strings.Builder
	const all = 2500
	for i := range all {
		fmt.Fprintf(&text, "%d,%01000d\n", i, i)
	}
	path := clitest.File(t, "all.csv", "key,value\n"+text.String())
	for limit, wantRefusals := range map[int64]int{1_000_000: 0, 200_000: 3, 500: 10} {
		s := &fakeStore{values: map[string]string{}}
		var refusals atomic.Int64
		proxy := clitest.Serve(t, func(w http.ResponseWriter, r *http.Request) {
			if r.ContentLength <= limit {
				s.ServeHTTP(w, r)
				return
			}
			refusals.Add(1)
			_, _ = io.Copy(io.Discard, r.Body) // the client sees it
			w.WriteHeader(http.StatusRequestEntityTooLarge)
		})
		code, _, errs := kring("import", path, "--addr", proxy)
		require.EqualValues(t, wantRefusals, refusals.Load())
		if limit < 1000 {
			require.Equal(t, exit.Failed, code)
			require.Contains(t, errs, "line 2: the record takes 1023 bytes, and a proxy")
			continue
		}
		require.Equal(t, exit.OK, code, errs)
		require.Len(t, s.lines, all)
	}
}

func TestImportFromANamedPipe(t *testing.T) {
	pipe := filepath.Join(t.TempDir(), "pipe")
	require.NoError(t, syscall.Mkfifo(pipe, 0o600))
	s := &fakeStore{cluster: "c1"}
	written := make(chan error, 1)
	go func() { written <- os.WriteFile(pipe, []byte("key,value\na,1\n"), 0) }()
	code, _, errs := kring("import", pipe, "--addr", s.start(t))
	require.Equal(t, exit.OK, code, errs)
	require.NoError(t, <-written)
	require.Equal(t, map[string]string{"a": `"1"`}, s.values)
}

func TestImportDryRun(t *testing.T) {
	path := clitest.File(t, "t.csv", "Prices\n\nid;price\n"+strings.Repeat("a;1,5\n", 20))
	code, out, errs := kring("import", path, "--key", "id", "--value", "price", "--dry-run", "--addr", "http://127.0.0.1:1")
	require.Equal(t, exit.OK, code, errs)
	require.Equal(t, strings.Repeat(`{"key":"a","value":"1,5"}`+"\n", importer.PreviewRecords), out)
	for _, text := range []string{"separator: semicolon", "encoding: UTF-8", "header: line 3", "columns: id, price", "20 records with 1 keys"} {
		require.Contains(t, errs, text)
	}
}

// TestExportFiles: a pipe, a device and a link stay what they are, - is standard output, and a file is private.
func TestExportFiles(t *testing.T) {
	const line = `{"key":"a","version":1,"bytes":1,"value":"1","keys":1}` + "\n"
	address, _ := clitest.Gateway(t, clitest.WithIdleLogs(func(w http.ResponseWriter, _ *http.Request) {
		_, err := io.WriteString(w, strings.Replace(line, `,"keys":1`, "", 1)+`{"complete":true,"keys":1}`+"\n")
		require.NoError(t, err)
	}))
	dir := t.TempDir()
	export := func(path string) string {
		code, out, errs := kring("export", "--addr", address, "--file", path)
		require.Equal(t, exit.OK, code, errs)
		return out
	}
	require.Equal(t, line, export("-"))

	pipe := filepath.Join(dir, "pipe")
	require.NoError(t, syscall.Mkfifo(pipe, 0o600))
	read := make(chan string, 1)
	go func() {
		text, err := os.ReadFile(pipe)
		read <- fmt.Sprint(string(text), err)
	}()
	export(pipe)
	require.Equal(t, line+"<nil>", <-read)

	target, link := filepath.Join(dir, "target"), filepath.Join(dir, "link")
	require.NoError(t, os.Symlink("target", link))
	for range 2 { // at first, nothing is there
		export(link)
		text, err := os.ReadFile(target)
		require.NoError(t, err)
		require.Equal(t, line, string(text))
		info, err := os.Stat(target)
		require.NoError(t, err)
		require.Equal(t, os.FileMode(0o600), info.Mode())
		require.NoError(t, os.Chmod(target, 0o644)) // as earlier releases left it
	}
	info, err := os.Lstat(link)
	require.NoError(t, err)
	require.NotZero(t, info.Mode()&os.ModeSymlink)
}

// slowReader takes the first part of an export late.
type slowReader struct{ pause <-chan time.Time }

func (s *slowReader) Write(p []byte) (int, error) {
	<-s.pause
	return len(p), nil
}

// TestExportWaitsForItsReader: a pause of the reader is no silence of the cluster.
func TestExportWaitsForItsReader(t *testing.T) {
	slowtest.Mark(t)
	address, _ := clitest.Gateway(t, clitest.WithIdleLogs(func(w http.ResponseWriter, _ *http.Request) {
		line := `{"key":"a","value":"` + strings.Repeat("x", 1000) + `"}` + "\n"
		_, err := io.WriteString(w, strings.Repeat(line, 400)+`{"complete":true,"keys":400}`+"\n")
		require.NoError(t, err)
	}))
	pause := make(chan time.Time)
	go func() {
		pause <- <-time.After(2500 * time.Millisecond)
		close(pause)
	}()
	var errs strings.Builder
	code := run([]string{"export", "--timeout", "2s", "--addr", address}, strings.NewReader(""), &slowReader{pause}, &errs)
	require.Equal(t, exit.OK, code, errs.String())
	require.Contains(t, errs.String(), "400 keys")
}

// TestErrorsCannotControlTheTerminal: the text of a server stays in one line, without its control characters.
func TestErrorsCannotControlTheTerminal(t *testing.T) {
	address, _ := clitest.Gateway(t, func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusBadRequest)
		_, err := io.WriteString(w, `{"code":"bad_request","detail":"\u001b[31mred\u202e\nkring: forged"}`)
		require.NoError(t, err)
	})
	_, _, errs := kring("get", "a", "--addr", address)
	require.Equal(t, `kring: \x1b[31mred\u202e\nkring: forged (400 bad_request)`+"\n", errs)
	_, _, errs = kring("get", "a", "-o", "json", "--addr", address)
	require.Contains(t, errs, `red`+"\u202e"+`\nkring`)
}

func TestShellWord(t *testing.T) {
	for text, want := range map[string]string{"/a/b-1": "/a/b-1", "it's $(x)": `'it'\''s $(x)'`, "": "''", "a b": "'a b'"} {
		require.Equal(t, want, wording.ShellWord(text))
	}
}

func TestMistypedSourceKeepsItsPassword(t *testing.T) {
	for _, source := range []string{"redis:/ann:hunter2@host", "reddis://:hunter2@host", "ann:hunter2@host:6379"} {
		code, _, errs := kring("import", source, "--addr", "http://127.0.0.1:1")
		require.Equal(t, exit.Usage, code)
		require.Contains(t, errs, "write redis://")
		require.NotContains(t, errs, "hunter2")
	}
}
