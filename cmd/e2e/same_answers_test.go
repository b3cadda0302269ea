package e2e

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"math"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/local"
	"github.com/kringdb/kring/cmd/internal/resources"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/testkit/seeded"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	"github.com/kringdb/kring/ring"
)

// TestSameAnswersAsTheRelease sends the same requests and commands to the newest release and to this build. Each difference fails
// unless knownDifferences explains it.
//
// KRING_E2E_RELEASE names another release, and KRING_E2E_BUILD a release in place of this build. -seed selects other requests,
// and KRING_E2E_KEYS their number, of which a third is sent.
func TestSameAnswersAsTheRelease(t *testing.T) {
	slowtest.Mark(t)
	t.Parallel()
	seed := seeded.One(t, 1)
	from, upTo := newestRelease(t), cmp.Or(os.Getenv("KRING_E2E_BUILD"), unreleased)
	var build string
	var err error
	if upTo == unreleased {
		build, err = binary()
		require.NoError(t, err)
	} else {
		build = releasedBinary(t, releaseNamed(t, upTo))
	}
	sides := []*side{startSide(t, releasedBinary(t, from)), startSide(t, build)}
	c := &comparison{known: differencesBetween(t, from.name, upTo), found: map[string][]string{}}
	send := func(ctx context.Context, tr *trial) error {
		was, err := sides[0].try(ctx, tr)
		now, nowErr := sides[1].try(ctx, tr)
		if err := cmp.Or(err, nowErr); err != nil {
			return fmt.Errorf("%s: %w", tr, err)
		}
		c.compare(tr.String(), was, now)
		return nil
	}
	g := newGenerator(t)
	require.NoError(t, each(t, keyCount(t)/3, func(ctx context.Context, i int) error { return send(ctx, g.ofKeys(seed, i)) }))
	for _, command := range comparedCommands {
		c.compare("kring "+command, sides[0].run(t, command), sides[1].run(t, command))
	}
	for _, tr := range g.ofCluster(seed) {
		require.NoError(t, send(t.Context(), tr))
	}
	t.Logf("%d requests and commands: %d equal, %d with a known difference", c.all, c.equal, c.explained)
	for _, kind := range slices.Sorted(maps.Keys(c.found)) {
		examples := c.found[kind]
		t.Errorf("%d× %s, such as:\n%s", len(examples), kind, slices.MinFunc(examples, func(a, b string) int { return cmp.Or(len(a)-len(b), cmp.Compare(a, b)) }))
	}
	if t.Failed() {
		t.Logf("Undo each difference, or name it in CHANGELOG.md and in knownDifferences. To repeat:\n"+
			"KRING_E2E_RELEASE=%s -seed=%d KRING_E2E_KEYS=%d go test ./cmd/e2e -run %s", from.name, seed, keyCount(t), t.Name())
	}
}

const sidePartitions = 8

// side is a cluster of one build.
type side struct {
	*fixture
	kring  string
	client *http.Client
}

func startSide(t *testing.T, kring string) *side {
	t.Helper()
	f := start(t, local.TopologySpec{Coordinators: 1, Nodes: 1, Gateways: 1, Partitions: sidePartitions}, func(dir string, layout *local.Topology) local.Runner {
		return local.Processes{Binary: kring, LogDir: filepath.Join(dir, "logs"), Env: resources.SharedMachineEnv(len(layout.Members))}
	})
	s := &side{f, kring, &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 64, DisableCompression: true}, Timeout: auditWithin}}
	t.Cleanup(s.client.CloseIdleConnections)
	return s
}

// observed is what a build has answered. fields has each status, header and field under its path, and text the answers as they came.
type observed struct {
	fields map[string]string
	text   string
}

// send returns an answer with its body. Of a stream that does not end, it reads the events up to "synced", if there are any keys.
func (s *side) send(ctx context.Context, method, target, body string, headers ...string) (*http.Response, []byte, error) {
	r, err := http.NewRequestWithContext(ctx, method, s.bases[0]+target, strings.NewReader(body))
	if err != nil {
		return nil, nil, err
	}
	for _, header := range headers {
		name, value, _ := strings.Cut(header, ": ")
		r.Header.Add(name, value)
	}
	answer, err := s.client.Do(r)
	if err != nil {
		return nil, nil, err
	}
	defer answer.Body.Close()
	var text []byte
	switch {
	case answer.StatusCode == http.StatusOK && r.URL.Path == api.WatchKeysPath:
		for lines := bufio.NewScanner(answer.Body); lines.Scan() && !strings.Contains(lines.Text(), `"synced"`); {
			if line := strings.TrimPrefix(lines.Text(), "data: "); strings.HasPrefix(line, "{") {
				text = append(text, line+"\n"...)
			}
		}
		text = []byte(strings.Join(slices.Sorted(strings.Lines(string(text))), "")) // partitions have no order
	case !strings.HasPrefix(answer.Header.Get("Content-Type"), "text/event-stream"):
		text, err = io.ReadAll(answer.Body)
	}
	return answer, text, err
}

// prepare writes the keys of a trial. It returns the trial's body, and what replaces the placeholders: $a is the version of the key a,
// and $stale one that no key has.
func (s *side) prepare(ctx context.Context, tr *trial) (body string, _ *strings.Replacer, _ error) {
	a := api.KeysPath + "/" + tr.prefix + "a"
	answer, _, err := s.send(ctx, "PUT", a, "1", "Content-Type: text/plain", "Kring-Meta-Owner: me")
	if err != nil {
		return "", nil, err
	}
	versions := strings.NewReplacer("$a", strings.Trim(answer.Header.Get("ETag"), `"`), "$stale", "999999999")
	if _, _, err = s.send(ctx, "PUT", api.KeysPath+"/"+tr.prefix+"b?ttl=3h", "text"); err != nil || tr.listed == "" {
		return versions.Replace(tr.body), versions, err
	}
	_, listing, err := s.send(ctx, "GET", api.KeysPath+"?prefix="+tr.prefix+"&"+tr.query, "", "Accept: application/x-ndjson")
	if err == nil && tr.before != "" {
		_, _, err = s.send(ctx, tr.before, a, map[string]string{"PUT": "2"}[tr.before])
	}
	return regexp.MustCompile(`(?m)^\{`).ReplaceAllString(string(listing), tr.listed), versions, err
}

var problemStart = regexp.MustCompile(`^\{"type":.*?"status":\d+,`)

// try sends a trial, and then reads its keys.
func (s *side) try(ctx context.Context, tr *trial) (*observed, error) {
	body, versions, err := s.prepare(ctx, tr)
	if err != nil {
		return nil, err
	}
	o := &observed{fields: map[string]string{}}
	observe := func(step, method, target, body string, headers ...string) {
		answer, text, failure := s.send(ctx, method, target, body, headers...)
		if failure != nil {
			err = failure
			return
		}
		o.fields[step+".status"] = strconv.Itoa(answer.StatusCode)
		if !strings.HasPrefix(step, "key") {
			o.text += fmt.Sprintf("%s: %d %s\n", step, answer.StatusCode, problemStart.ReplaceAll(bytes.TrimSpace(text), []byte("{")))
		}
		for name, values := range answer.Header {
			o.add(step+".header."+name, strings.Join(values, ", "), true)
		}
		if answer.StatusCode != http.StatusOK || !unsteadyBodies.MatchString(target) {
			o.addBody(step+".body", text, tr.ofKeys)
		}
	}
	headers := slices.Clone(tr.headers)
	for i := range headers {
		headers[i] = versions.Replace(headers[i])
	}
	observe("answer", tr.method, tr.target, body, headers...)
	if tr.repeated {
		observe("repeat", tr.method, tr.target, body, headers...)
	}
	for _, key := range []string{"a", "b", "c"} {
		if tr.method != "GET" && tr.method != "HEAD" && tr.ofKeys {
			observe("key "+key, "GET", api.KeysPath+"/"+tr.prefix+key, "")
		}
	}
	return o, err
}

var commandsOfKeys = regexp.MustCompile(`^(put|get|incr|touch|ls|txn|watch|del) `)

// run runs a command of the side's own build.
func (s *side) run(t *testing.T, command string) *observed {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), auditWithin)
	defer cancel()
	cmd := exec.CommandContext(ctx, s.kring, append(strings.Fields(command), "-o", "json")...)
	var errs bytes.Buffer
	cmd.Env, cmd.Stderr = append(os.Environ(), "KRING_ADDR="+s.bases[0]), &errs
	out, err := cmd.Output()
	require.NotNil(t, cmd.ProcessState, "%v", err)
	code := strconv.Itoa(cmd.ProcessState.ExitCode())
	o := &observed{fields: map[string]string{"answer.exit": code}, text: "answer: exit " + code + " " + string(out) + errs.String()}
	o.addBody("answer.body", out, commandsOfKeys.MatchString(command))
	if json.Valid(errs.Bytes()) {
		o.addBody("answer.errors", errs.Bytes(), false)
	}
	return o
}

// addBody adds the fields of JSON documents, or else the text. Unless exact is set, the values depend on the cluster.
func (o *observed) addBody(path string, body []byte, exact bool) {
	for i, documents := 1, json.NewDecoder(bytes.NewReader(body)); documents.More(); i++ {
		var document any
		if documents.Decode(&document) != nil {
			o.add(path, string(body), exact)
			return
		}
		o.add(fmt.Sprint(path, i), document, exact)
	}
}

var (
	// unsteadyBodies matches the routes that measure the last seconds, or describe the build itself.
	unsteadyBodies = regexp.MustCompile(`^/(v1/cluster/(busy|check)|v1/usage|openapi|metrics|dashboard)`)
	// unsteady matches the fields that appear and disappear with time and load.
	unsteady = regexp.MustCompile(`\.(Content-Length|load|amounts|balance|checked|clients|events|concerns|guard_p99_us|completed_at|running)$`)
	// ownValue matches the fields whose values differ between two clusters of one build, and the texts for operators.
	ownValue = regexp.MustCompile(`\.(Date|Request-Id|Server-Timing|Etag|version|version_number|request_id|next|position|detail|error|Kring-Epoch|epoch)$`)
	// fixedValue matches the fields that are the same in all answers of two equal clusters.
	fixedValue = regexp.MustCompile(`\.(code|status|outcome|retryable|health|state|label|kind|standing|paused|total|up|replicas|min_in_sync|weight)$`)
)

func (o *observed) add(path string, v any, exact bool) {
	if unsteady.MatchString(path) {
		return
	}
	switch v := v.(type) {
	case map[string]any:
		for name, field := range v {
			o.add(path+"."+name, field, exact)
		}
	case []any:
		o.fields[path] = "a list"
		for i, element := range v {
			o.add(fmt.Sprintf("%s[%d]", path, i), element, exact)
		}
	default:
		text := fmt.Sprint(v)
		if at, err := time.Parse(time.RFC3339, text); err == nil && exact && at.Year() < 2099 {
			text = fmt.Sprint("in ", math.Round(time.Until(at).Hours())+0, " hours")
		}
		if seconds, err := strconv.ParseFloat(text, 64); err == nil && strings.Contains(strings.ToLower(path), "ttl") && seconds > 1800 {
			text = fmt.Sprintf("about %.0g", seconds)
		}
		if ownValue.MatchString(path) || !exact && !fixedValue.MatchString(path) {
			text = fmt.Sprintf("a %T", v)
		}
		o.fields[path] = text
	}
}

// comparison collects the differences.
type comparison struct {
	known []difference

	mu                    sync.Mutex
	found                 map[string][]string // examples by their kind
	all, equal, explained int
}

// otherPartitionFailed reports whether path is among the keys of two 412s that come from different partitions. The
// partitions of a transaction check their conditions concurrently, and the first failure ends it.
func otherPartitionFailed(path string, was, now *observed) bool {
	step, _, ofKeys := strings.Cut(path, ".body1.keys[")
	first := step + ".body1.keys[0].key"
	a, b := was.fields[first], now.fields[first]
	bothFailed := was.fields[step+".status"] == "412" && a != "" && b != ""
	return ofKeys && bothFailed && ring.PartitionOf([]byte(a), sidePartitions) != ring.PartitionOf([]byte(b), sidePartitions)
}

// compare records the differences between the answers to one request that no known difference explains.
func (c *comparison) compare(request string, was, now *observed) {
	paths := maps.Clone(was.fields)
	maps.Copy(paths, now.fields)
	var open []string
	differs := false
	for _, path := range slices.Sorted(maps.Keys(paths)) {
		before, had := was.fields[path]
		after, has := now.fields[path]
		if had == has && before == after || otherPartitionFailed(path, was, now) {
			continue
		}
		absent := map[bool]string{false: "absent"}
		change := fmt.Sprintf("%s: %s → %s", path, cmp.Or(absent[had], before), cmp.Or(absent[has], after))
		differs = true
		if !slices.ContainsFunc(c.known, func(d difference) bool { return d.explains(request, was.text, now.text, change) }) {
			open = append(open, change)
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.all++
	switch {
	case !differs:
		c.equal++
	case len(open) == 0:
		c.explained++
	default:
		kind := kindOfDifference(open, now.text)
		c.found[kind] = append(c.found[kind], fmt.Sprintf("%s\n--- the release\n%.400s\n--- this build\n%.400s\n--- differences\n%s",
			request, was.text, now.text, strings.Join(open[:min(len(open), 5)], "\n")))
	}
}

var (
	numbers = regexp.MustCompile(`\d+`)
	refusal = regexp.MustCompile(`"(?:detail|error)": ?"(?:line \d+: )?([^"]{1,50})`)
)

// kindOfDifference groups the differences by the first changed field, and by the build's first error.
func kindOfDifference(changes []string, answer string) string {
	kind, _, _ := strings.Cut(changes[0], ":")
	if found := refusal.FindStringSubmatch(answer); found != nil {
		kind += " (" + found[1] + ")"
	}
	return numbers.ReplaceAllString(kind, "N")
}
