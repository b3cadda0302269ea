package e2e

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/local"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	"github.com/kringdb/kring/internal/tree"
	"github.com/kringdb/kring/ring/client"
)

// The test of all calls runs every feature beside every other. A scene uses some calls, and checks each result. All scenes
// run at the same time, again and again. Each round of a scene has keys of its own. The scenes of the bank share their keys.
//
// To add a call, use it in a scene. TestAllCalls fails if a route, a command or a method of the Go client is in no scene and
// not in leftOut.

// scenes need only a cluster that serves. The soak runs them too.
var scenes = map[string]func(*round){
	"rest/values": (*round).restValues, "rest/batches": (*round).restBatches, "rest/listings": (*round).restListings,
	"rest/watches": (*round).restWatches, "rest/expiry": (*round).restExpiry, "rest/cluster": (*round).restCluster,
	"go/keys": (*round).goKeys, "go/watches": (*round).goWatches,
	"redis/commands": (*round).redisCommands, "redis/databases": (*round).redisDatabases, "redis/messages": (*round).redisMessages,
	"redis/waiters": (*round).redisWaiters, "redis/trees": (*round).redisTrees, "queue/jobs": (*round).queueJobs, "queue/worker": (*round).workOnJobs,
	"rest/options": (*round).restWriteOptions, "go/options": (*round).goWriteOptions,
	"cli/options": (*round).cliWriteOptions,
	"cli/keys":    (*round).cliKeys,
	"bank/rest":   (*round).bankREST, "bank/go": (*round).bankGo, "bank/redis": (*round).bankRedis,
}

// leftOut has the calls that no scene makes, by the beginning of their names.
var leftOut = map[string]string{
	"POST /v1/backup/": "kring backup makes these calls", "POST /v1/restore/": "kring restore makes these calls",
	"Client.Backups": "the gateways call it for kring backup", "Client.Close": "it ends the run",
	"Client.NoteBusy":          "the gateways call it for kring busy",
	"POST /v1/cluster/recover": "a healthy cluster has nothing to recover", "Client.RecoverPartitions": "likewise",
	"kring recover salvage": "likewise",
	"FLUSHALL":              "it would delete the keys of all scenes",
	"kring node":            "it starts a member", "kring gateway": "likewise", "kring dev": "likewise",
	"kring coordinator add": "it changes the coordinators", "kring coordinator re": "likewise", "kring coordinator accept": "likewise",
	"kring certs": "it calls no cluster", "kring completion": "likewise", "kring kubernetes": "it calls Kubernetes",
	"kring bench":    "it measures with calls that the scenes make",
	"kring readonly": "it would stop all scenes; see TestAllCallsChangeNothingIfReadOnly",
}

// finding is a round that has failed.
type finding struct {
	scene, text string
	from, to    time.Time // start and end of the round
	// excusable: the manual allows this error while a part of the cluster has failed.
	excusable bool
}

// allCalls is one run.
type allCalls struct {
	*fixture
	kring, dir string
	client     *client.Client
	bank       bank
	rebalance  sync.Mutex // held by a scene that needs the settings of kring rebalance as it has set them
	recording  *recording // nil: the calls are not recorded
	proxy      string     // all requests and commands use this address; empty: those of the gateways
	keepsKeys  bool       // a round does not delete its keys

	mayCutAnswers bool // see proxy.Proxy.MayCutAnswers; each scene must still pass a round

	mu       sync.Mutex
	used     map[string]bool // names of the calls that were made
	rounds   map[string]int  // passed rounds by scene
	findings []finding
}

// maxExcusable bounds the findings of a soak. maxFindings bounds those that a test shows.
const maxExcusable, maxFindings = 1 << 20, 20

func newAllCalls(t *testing.T, f *fixture) *allCalls {
	t.Helper()
	kring, err := binary()
	require.NoError(t, err)
	a := &allCalls{fixture: f, kring: kring, dir: t.TempDir(), used: map[string]bool{}, rounds: map[string]int{}}
	a.client, err = client.Open(t.Context(), client.Config{Seeds: client.StaticSeeds(f.bases...), Timeout: callWithin})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, a.client.Close()) })
	require.NoError(t, a.bank.open(t.Context(), a.client))
	return a
}

func (a *allCalls) use(call string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.used[call] = true
}

// run plays the scenes until the time is over and each has passed a round or had two. A scene begins a round at most once in every.
// The first finding for which ends returns true ends the run.
func (a *allCalls) run(ctx context.Context, played map[string]func(*round), duration, every time.Duration, ends func(finding) bool) {
	end := time.Now().Add(duration)
	var running sync.WaitGroup
	var unplayed atomic.Int64
	var failed atomic.Bool
	unplayed.Store(int64(len(played)))
	for name, scene := range played {
		running.Go(func() {
			pace := time.NewTicker(every)
			defer pace.Stop()
			for n, counted := 0, false; n == 0 || ctx.Err() == nil && !failed.Load() && (unplayed.Load() > 0 || time.Now().Before(end)); n++ {
				f := a.play(ctx, name, n, scene)
				if f != nil && ends(*f) {
					failed.Store(true)
				}
				if !counted && (f == nil || n > 0) {
					counted = true
					unplayed.Add(-1)
				}
				<-pace.C
			}
		})
	}
	running.Wait()
}

// play runs one round, and then deletes its keys.
func (a *allCalls) play(ctx context.Context, name string, number int, scene func(*round)) (found *finding) {
	ctx, cancel := context.WithTimeout(ctx, roundWithin)
	defer cancel()
	r := &round{allCalls: a, ctx: ctx, number: number, prefix: fmt.Sprintf("calls/%s/%d/", name, number)}
	began := time.Now()
	defer func() {
		ended := recover()
		f, failed := ended.(finding)
		if ended != nil && !failed {
			panic(ended)
		}
		a.mu.Lock()
		defer a.mu.Unlock()
		if !failed {
			a.rounds[name]++
			return
		}
		f.scene, f.from, f.to, found = r.prefix, began, time.Now(), &f
		if len(a.findings) < maxExcusable {
			a.findings = append(a.findings, f)
		}
	}()
	scene(r)
	if !a.keepsKeys {
		_, err := a.client.DeletePrefix(ctx, []byte(r.prefix), nil)
		r.ok(err)
	}
	return nil
}

// conclude fails the test for each finding that is not excused.
func (a *allCalls) conclude(t *testing.T, played map[string]func(*round), excused func(finding) bool) {
	t.Helper()
	left := slices.DeleteFunc(slices.Clone(a.findings), func(f finding) bool { return f.excusable && excused(f) })
	t.Logf("all calls: rounds that passed: %v; rounds that a fault ended: %d", a.rounds, len(a.findings)-len(left))
	for _, f := range left[:min(len(left), maxFindings)] {
		t.Errorf("%s %s: %s", f.to.Format(time.TimeOnly), f.scene, f.text)
	}
	for name := range played {
		if a.rounds[name] == 0 {
			t.Errorf("no round of %s has passed", name)
		}
	}
}

// requireNoPages deletes the keys of all scenes, and waits for the sweepers. Only the parts of a failed import may remain.
func (a *allCalls) requireNoPages(t *testing.T) {
	t.Helper()
	_, err := a.client.DeletePrefix(t.Context(), []byte("calls/"), nil)
	require.NoError(t, err)
	require.Nil(t, a.play(t.Context(), "pages", 0, func(r *round) {
		c := r.dial()
		defer c.Close()
		c.expect("select 1 => OK", "flushdb => OK") // starts a sweep at once
		r.within(roundWithin, "no page remains", func() bool {
			staged := map[tree.Name]bool{}
			for _, prefix := range slices.Backward(tree.HiddenPrefixes[:]) { // the anchors first
				for item, err := range a.client.Scan(r.ctx, client.Range{Prefix: []byte(prefix), Values: true}) {
					r.ok(err)
					name, number, ok := tree.ParseKey(string(item.Key))
					if anchor, _ := tree.ParseAnchor(string(item.Value)); ok && number == 0 && anchor.ProtectedUntil > 0 {
						staged[name] = true
					}
					if ok && !staged[name] {
						return false
					}
				}
			}
			return true
		})
	}))
}

// excusedOnce matches what may end one round of a scene on a healthy cluster:
//   - Redis's port has a fixed timeout of under 3 s, which a slow machine can miss beside all other scenes.
//   - A continuous backup has a gap if a partition moves to a copy without history.
var excusedOnce = regexp.MustCompile(
	`(?s)^-(UNAVAILABLE|UNCERTAIN) |until the stream has a change.*the period has ended`)

// playOnHealthyCluster runs all scenes. The calls take turns between a gateway with TLS and one without.
func playOnHealthyCluster(t *testing.T) *allCalls {
	t.Helper()
	f := startEncrypted(t, local.TopologySpec{Coordinators: 1, Nodes: 3, Gateways: 2, Partitions: 16, Redis: true})
	a := newAllCalls(t, f)
	a.playAll(t, allScenes(), loadTime(t))
	return a
}

// allScenes adds the scenes that the soak cannot play.
func allScenes() map[string]func(*round) {
	played := maps.Clone(scenes)
	played["cli/backups"] = (*round).cliBackups // the soak has too much data for this scene, and backups of its own
	played["cli/stream"] = (*round).cliStream
	played["operator/nodes"] = (*round).changeNodes
	played["operator/looks"], played["operator/settings"] = (*round).lookAtCluster, (*round).changeSettings
	return played
}

// playAll plays scenes on a healthy cluster.
func (a *allCalls) playAll(t *testing.T, played map[string]func(*round), duration time.Duration) {
	t.Helper()
	var firstLate sync.Map
	excused := func(f finding) bool {
		if a.mayCutAnswers && strings.Contains(f.text, io.ErrUnexpectedEOF.Error()) {
			return true
		}
		if !excusedOnce.MatchString(f.text) {
			return false
		}
		first, _ := firstLate.LoadOrStore(filepath.Dir(filepath.Clean(f.scene)), f.scene)
		return first == f.scene
	}
	a.run(t.Context(), played, duration, 200*time.Millisecond, func(f finding) bool { return !excused(f) })
	a.conclude(t, played, excused)
}

// TestAllCalls also checks that no call is missing. KRING_E2E_LOAD=15m gives a long run.
func TestAllCalls(t *testing.T) {
	slowtest.Mark(t)
	a := playOnHealthyCluster(t)
	if t.Failed() {
		return
	}
	a.requireNoPages(t)
	require.Nil(t, a.play(t.Context(), "names", 0, func(r *round) {
		r.requireUsed(t, slices.Concat(r.routes(), r.commands(), r.redisNames()))
	}))
}

func (a *allCalls) requireUsed(t *testing.T, calls []string) {
	t.Helper()
	for _, call := range calls {
		if !a.used[call] && !isLeftOut(call) {
			t.Errorf("no scene uses %s: add it to one, or to leftOut with a reason", call)
		}
	}
}

func isLeftOut(call string) bool {
	return slices.ContainsFunc(slices.Collect(maps.Keys(leftOut)), func(start string) bool { return strings.HasPrefix(call, start) })
}

// TestAllCallsUseTheGoClient reads the scenes' source, because the client cannot tell which of its methods were called.
func TestAllCallsUseTheGoClient(t *testing.T) {
	files, err := filepath.Glob("allcalls_*_test.go")
	require.NoError(t, err)
	var source []byte
	for _, file := range files {
		text, err := os.ReadFile(file)
		require.NoError(t, err)
		source = append(source, text...)
	}
	for method := range reflect.TypeFor[*client.Client]().Methods() {
		if !bytes.Contains(source, []byte("client."+method.Name+"(")) && !isLeftOut("Client."+method.Name) {
			t.Errorf("no scene uses Client.%s: add it to one, or to leftOut with a reason", method.Name)
		}
	}
}

// routes returns the calls in /openapi.json. A test of the gateway compares that file with the router.
func (r *round) routes() (names []string) {
	var description struct{ Paths map[string]map[string]any }
	r.get("/openapi.json", &description)
	for path, methods := range description.Paths {
		for method := range methods {
			if method != "parameters" {
				names = append(names, routeName(strings.ToUpper(method), path))
			}
		}
	}
	return names
}

var routeVariable = regexp.MustCompile(`^(/v1/kv/|/v1/kv-base64/|/v1/tokens/|/v1/cluster/sidelined/|/dashboard/).+|^(/v1/operations/)[^/]+`)

func routeName(method, path string) string {
	path, _, _ = strings.Cut(path, "?")
	return method + " " + routeVariable.ReplaceAllString(path, "$1$2*")
}

var manualTitle = regexp.MustCompile(`(?m)^\\fB(kring [a-z -]+?)( [A-Z\[].*| bash.*)?\\fP$`)

// commands returns the commands that have a manual page, without those that only group others.
func (r *round) commands() (names []string) {
	dir := filepath.Join(r.dir, "manual")
	r.ok(os.Mkdir(dir, 0o755))
	r.offline("manual", dir)
	pages, err := filepath.Glob(filepath.Join(dir, "kring-*.1"))
	r.ok(err)
	for _, page := range pages {
		text, err := os.ReadFile(page)
		r.ok(err)
		title := manualTitle.FindSubmatch(text)
		r.true(title != nil, "%s has no synopsis", page)
		if name := string(title[1]); !slices.Contains([]string{"kring token", "kring operation", "kring coordinator"}, name) {
			names = append(names, name)
		}
	}
	r.true(len(names) > 50, "only %d commands have a manual page", len(names))
	return names
}
