//go:build sim

package sim

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"runtime/pprof"
	"strings"
	"sync"
	"time"

	"github.com/kringdb/kring/internal/knob"
	"github.com/kringdb/kring/internal/system"
	"github.com/kringdb/kring/internal/testkit/memnet"
)

// world is one run: its network, its clusters, and what the checks have found.
//
// The goroutines of the scenario take turns: each holds mu, except while it waits in outside. So they read and change the model
// without further locks. Members never take mu.
type world struct {
	mu            sync.Mutex
	seed          uint64
	random        *rand.Rand
	dir           string // directory for real files
	began         time.Time
	network       *memnet.Network
	addresses     int // addresses that machines have taken
	processes     registry
	knobs         *knobs
	desk          *process // the operator's machine, which no fault hits
	logs          *logs
	timeline      *os.File
	outcome       outcome
	fail          func()        // ends the run soon
	announcedWait time.Duration // wait that kring status has named, beyond recoveryTimeout
	clusters      []*cluster
	security      *security // nil: the clusters have no identities
}

// longestRun ends a scenario whose steps wait for each other.
const longestRun = 20 * time.Minute

// runWorld runs a scenario until it ends, or until shortly after the first violation. It returns the exit code.
func runWorld(seed uint64, dir string, scenario func(*world)) int {
	failed, fail := context.WithCancel(context.Background())
	defer fail()
	w := &world{
		seed: seed, random: rand.New(rand.NewPCG(seed, 0)), dir: filepath.Join(dir, "files"), began: time.Now(), fail: fail,
		outcome: outcome{Counts: map[string]int{}},
	}
	w.network = memnet.New(w.between(100*time.Microsecond, time.Millisecond))
	w.timeline = need(os.Create(filepath.Join(dir, "timeline")))
	w.logs = &logs{out: bufio.NewWriter(need(os.Create(filepath.Join(dir, "logs")))), began: w.began, counts: map[string]map[string]int{}}
	must(os.MkdirAll(w.dir, 0o750))
	system.Simulate(w.processes.ofCaller)
	w.knobs = newKnobs(&w.processes)
	knob.Simulate(w.knobs)
	w.desk = w.newProcess("operator", &machine{ip: w.newAddress()})
	ended := make(chan struct{})
	w.desk.spawn(func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		scenario(w)
		close(ended)
	})
	w.beside(func() {
		w.sleep(longestRun)
		w.check(progress, false, "the scenario has not ended")
	})
	select {
	case <-ended:
	case <-failed.Done():
		must(pprof.Lookup("goroutine").WriteTo(need(os.Create(filepath.Join(dir, "stacks"))), 1))
		w.mu.Lock()
		w.describeClusters()
		w.mu.Unlock()
	}
	w.mu.Lock()
	w.outcome.Simulated, w.outcome.Paths, w.outcome.Thresholds = time.Since(w.began), w.knobs.paths(), w.knobs.shrunk
	must(errors.Join(w.logs.flush(), os.WriteFile(filepath.Join(dir, outcomeFile), need(json.Marshal(w.outcome)), 0o600)))
	return 0
}

// describeClusters leaves what an operator would look at after a violation.
func (w *world) describeClusters() {
	ctx, cancel := context.WithTimeout(context.Background(), askTimeout)
	defer cancel()
	for _, c := range w.clusters {
		for _, line := range []string{"status", "members", "operations", "rebalance", "ring -o json"} {
			w.say("at the end, %skring %s:\n%s", c.prefix, line, w.command(ctx, w.desk, c.flags(), strings.Fields(line)...).output)
		}
	}
}

// must ends the run if the simulation itself cannot work.
func must(err error) {
	if err != nil {
		panic(err)
	}
}

func need[T any](value T, err error) T {
	must(err)
	return value
}

func (w *world) newAddress() netip.Addr {
	w.addresses++
	return netip.AddrFrom4([4]byte{127, 1, byte(w.addresses / 250), byte(1 + w.addresses%250)})
}

// say adds a line to the timeline, and to the logs.
func (w *world) say(format string, args ...any) {
	line := fmt.Sprintf("%8.3f %s\n", time.Since(w.began).Seconds(), fmt.Sprintf(format, args...))
	need(w.timeline.WriteString(line))
	w.logs.write(line)
}

// The kinds of checks.
const safety, progress, cost, truth = "safety", "progress", "cost", "truth"

// check counts a check of this kind, and reports a violation unless it holds.
func (w *world) check(kind string, holds bool, format string, args ...any) bool {
	w.outcome.Counts["checked "+kind]++
	if holds {
		return true
	}
	const most = 8
	text := kind + ": " + fmt.Sprintf(format, args...)
	w.say("VIOLATION of %s", text)
	ends := *known == "" || !regexp.MustCompile(*known).MatchString(text)
	if ends {
		w.fail()
	}
	if len(w.outcome.Violations) < most || ends && len(w.outcome.Violations) < 2*most {
		w.outcome.Violations = append(w.outcome.Violations, fmt.Sprintf("%.3f s, %.700s", time.Since(w.began).Seconds(), text))
	}
	return false
}

// outside lets the other goroutines of the scenario run during f.
func (w *world) outside(f func()) {
	w.mu.Unlock()
	defer w.mu.Lock()
	f()
}

func (w *world) sleep(d time.Duration) { w.outside(func() { <-time.After(d) }) }

// beside starts another goroutine of the scenario, and returns a function that waits for its end.
func (w *world) beside(f func()) (wait func()) {
	done := make(chan struct{})
	w.desk.spawn(func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		defer close(done)
		f()
	})
	return func() { w.outside(func() { <-done }) }
}

// askTimeout limits one question to a cluster.
const askTimeout = 5 * time.Second

func ask[T any](w *world, question func(context.Context) (T, error)) (answer T, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), askTimeout)
	defer cancel()
	w.outside(func() { answer, err = question(ctx) })
	return answer, err
}

// recoveryTimeout is how long anything may take after the last fault. The soak allows the same.
const recoveryTimeout = 3 * time.Minute

// awaitLonger repeats missing until it returns nil. If that takes longer than recoveryTimeout and more, it reports a
// violation, and never returns.
func (w *world) awaitLonger(goal string, missing func() error, more func() time.Duration) {
	began := time.Now()
	err := missing()
	for pause := 200 * time.Millisecond; err != nil && time.Since(began) < recoveryTimeout+w.announcedWait+more(); pause = min(pause*3/2, 2*time.Second) {
		w.logs.write(fmt.Sprintf("%8.3f   awaits %s: %.2000v\n", time.Since(w.began).Seconds(), goal, err))
		w.sleep(pause)
		err = missing()
	}
	if !w.check(progress, err == nil, "%s: not after %v: %v", goal, time.Since(began), err) {
		w.fail()
		w.sleep(time.Hour)
	}
}

func (w *world) chance(percent int) bool { return w.random.IntN(100) < percent }

func (w *world) between(least, most time.Duration) time.Duration {
	return least + time.Duration(w.random.Int64N(int64(most-least)))
}

// pick returns one of the choices, or the zero value if there is none.
func pick[T any](w *world, choices ...T) (chosen T) {
	if len(choices) == 0 {
		return chosen
	}
	return choices[w.random.IntN(len(choices))]
}
