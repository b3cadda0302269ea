package e2e

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/kringdb/kring/bench"
	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/internal/backoff"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client"
)

// The limits are generous, because a loaded machine is slow.
const (
	callWithin  = 30 * time.Second
	roundWithin = 10 * time.Minute // in a long run, a check reads gigabytes of log at the pace of the throttle
)

// round is one run of a scene. Its methods end the round at the first wrong result.
type round struct {
	*allCalls
	ctx    context.Context //nolint:containedctx // a round lasts for one call of its scene
	number int
	prefix string // prefix of the round's keys
	calls  int
}

func (r *round) end(excusable bool, format string, args ...any) {
	var lines []string
	for depth := 2; depth < 6; depth++ {
		if _, file, line, _ := runtime.Caller(depth); strings.HasPrefix(filepath.Base(file), "allcalls_") {
			lines = append(lines, fmt.Sprintf("%s:%d", filepath.Base(file), line))
		}
	}
	panic(finding{text: fmt.Sprintf("%.1000s %v", fmt.Sprintf(format, args...), lines), excusable: excusable})
}

func (r *round) true(holds bool, format string, args ...any) {
	if !holds {
		r.end(false, format, args...)
	}
}

func (r *round) equal(want, got any) {
	r.true(assert.ObjectsAreEqualValues(want, got), "want %.300v, got %.300v", fmt.Sprint(want), fmt.Sprint(got))
}

func (r *round) contains(text, part string) {
	r.true(strings.Contains(text, part), "want %q in %.600q", part, text)
}

// ok ends the round at an error. A fault excuses a broken connection, and the errors that ask for a retry.
func (r *round) ok(err error) {
	if err != nil {
		r.end(!errors.As(err, new(*kverr.Error)) || client.Retryable(err) || kverr.CodeOf(err) == kverr.DiskFull, "%v", err)
	}
}

// fails expects one error of the Go client.
func (r *round) fails(want, err error) {
	if !errors.Is(err, want) {
		r.ok(err)
		r.end(false, "want the error %v", kverr.CodeOf(want))
	}
}

// until waits for something that a fault may delay.
func (r *round) until(what string, holds func() bool) { r.within(2*callWithin, what, holds) }

func (r *round) within(limit time.Duration, what string, holds func() bool) {
	ctx, cancel := context.WithTimeout(r.ctx, limit)
	defer cancel()
	for !holds() {
		if !backoff.Sleep(ctx, 50*time.Millisecond) {
			r.end(true, "still waiting until %s", what)
		}
	}
}

// value returns a value that no other round has. Its size goes round, through the limits of value files and large frames.
func (r *round) value(name string) string {
	sizes := []int{40, 16 << 10, 300, 100 << 10, 3 << 10}
	r.calls++
	return fmt.Sprintf("%x", bench.AppendValue(nil, []byte(r.prefix+name), uint64(r.calls), sizes[(r.number+r.calls)%len(sizes)]/2))
}

// gateway returns the index of another gateway than the last call's.
func (r *round) gateway() int {
	r.calls++
	return (r.number + r.calls) % len(r.bases)
}

// base returns the address of another gateway than the last call's, with TLS if that gateway has it.
func (r *round) base() string {
	i := r.gateway()
	if i == len(r.bases)-1 && r.https != "" {
		return "https://" + r.https
	}
	return cmp.Or(r.proxy, r.bases[i])
}

// answer is a complete answer of a gateway.
type answer struct {
	status int
	header http.Header
	body   string
}

var allCallsHTTP = &http.Client{Transport: &http.Transport{
	MaxIdleConnsPerHost: 32, IdleConnTimeout: 5 * time.Second, TLSClientConfig: anyCertificate(),
}}

// open sends a request. headers are names and values in turn. The caller closes the body.
func (r *round) open(method, path, body string, headers ...string) *http.Response {
	r.use(routeName(method, path))
	r.recording.note(func() {
		r.recording.requests = append(r.recording.requests, append([]string{method, path, body}, headers...))
	})
	req, err := http.NewRequestWithContext(r.ctx, method, r.base()+path, strings.NewReader(body))
	r.ok(err)
	req.Header.Set("Request-Timeout", callWithin.String())
	for i := 0; i < len(headers); i += 2 {
		req.Header.Set(headers[i], headers[i+1])
	}
	resp, err := allCallsHTTP.Do(req)
	r.ok(err)
	if s := resp.StatusCode; s == http.StatusServiceUnavailable || s == http.StatusGatewayTimeout || s == http.StatusInsufficientStorage {
		r.end(true, "%s %s: %d %s", method, path, s, r.read(resp).body)
	}
	return resp
}

// failedLine matches a line of a stream or a batch whose error a fault excuses.
var failedLine = regexp.MustCompile(`.*"error":.*("retryable":true|"disk_full").*`)

func (r *round) read(resp *http.Response) answer {
	body, err := io.ReadAll(resp.Body)
	r.ok(errors.Join(err, resp.Body.Close()))
	if bytes.Contains(body, []byte(`"error":`)) && strings.Contains(resp.Header.Get("Content-Type"), "ndjson") && failedLine.Match(body) {
		r.end(true, "%s", failedLine.Find(body))
	}
	return answer{resp.StatusCode, resp.Header, string(body)}
}

func (r *round) send(method, path, body string, headers ...string) answer {
	return r.read(r.open(method, path, body, headers...))
}

// call sends a request that must have one status.
func (r *round) call(status int, method, path, body string, headers ...string) answer {
	a := r.send(method, path, body, headers...)
	r.true(a.status == status, "%s %s: want %d, got %d %s", method, path, status, a.status, a.body)
	return a
}

func (r *round) get(path string, into any) {
	r.decode(r.call(http.StatusOK, "GET", path, "").body, into)
}

func (r *round) decode(text string, into any) {
	err := json.Unmarshal([]byte(text), into)
	r.true(err == nil, "%v: %.300s", err, text)
}

func linesOf[T any](r *round, text string) (all []T) {
	for line := range strings.Lines(text) {
		var v T
		r.decode(line, &v)
		all = append(all, v)
	}
	return all
}

// execute runs a command that must have one exit code.
func (r *round) execute(code int, input, name string, args ...string) string {
	got, stdout, stderr := r.try(input, name, args...)
	if got != code {
		r.end(got == exit.Failed || got == exit.OutcomeUnknown, "kring %s %.200q: exit code %d: %s%.300s", name, args, got, stderr, stdout)
	}
	return stdout
}

// try runs a command. Its name may have several words.
func (r *round) try(input, name string, args ...string) (code int, output, errorOutput string) {
	r.use("kring " + name)
	r.recording.note(func() { r.recording.commands = append(r.recording.commands, append([]string{input, name}, args...)) })
	c := exec.CommandContext(r.ctx, r.kring, append(strings.Fields(name), args...)...)
	var stdout, stderr bytes.Buffer
	c.Stdin, c.Stdout, c.Stderr, c.Dir = strings.NewReader(input), &stdout, &stderr, r.dir
	c.Env = []string{"HOME=" + r.dir, "SSL_CERT_FILE=" + r.certificate}
	if err := c.Run(); !errors.As(err, new(*exec.ExitError)) {
		r.ok(err)
	}
	return c.ProcessState.ExitCode(), stdout.String(), stderr.String()
}

func (r *round) offline(name string, args ...string) string { return r.execute(0, "", name, args...) }

// at adds the flags with which a command reaches the cluster.
func (r *round) at(args ...string) []string {
	timeout := 2 * callWithin
	if slices.Contains(args, "--wait") { // the flag then limits a whole operation
		timeout = healthyWithin
	}
	return append(args, "--addr", r.base(), "--timeout", timeout.String())
}

func (r *round) cli(name string, args ...string) string {
	return r.execute(0, "", name, r.at(args...)...)
}
