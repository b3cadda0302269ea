//go:build sim

package sim

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
)

// tinyValues has each name of package knob, with the values that a seed may give its threshold. A name without values
// is only a path.
var tinyValues = map[string][]int{
	"backup.file-bytes":           {1000, 100000},
	"backup.folder-segments":      {4, 20},
	"backup.increments":           {1, 2},
	"backup.log-bytes":            {500, 8000},
	"backup.page-bytes":           {2000, 16000},
	"backup.segment-bytes":        {500, 8000},
	"check.range-keys":            {5, 30},
	"client.delete-round":         {2, 10},
	"client.ordered-reservations": {2},
	"coordinator.backup-chunk":    {100, 1000},
	"coordinator.map-history":     {2, 4},
	"expiry.keys":                 {1, 2},
	"gaps.backwards":              {},
	"gaps.count":                  {1, 3},
	"gaps.divided":                {},
	"gaps.steps":                  {9, 11},
	"move.chunk-bytes":            {2000, 16000},
	"redis.bulk-keys":             {2, 4},
	"redis.large-tree":            {1, 4},
	"redis.page-bytes":            {256, 1024},
	"redis.read-pages":            {2, 8},
	"redis.scan-keys":             {10},
	"redis.sweep-anchors":         {1, 2},
	"redis.swept-subtree":         {},
	"rest.page-bytes":             {100, 1000},
	"backup.answer-bytes":         {500, 8000},
	"restore.transaction-bytes":   {500, 8000},
	"restore.batch-bytes":         {2000, 30000},
	"restore.spool-bytes":         {1000, 20000},
	"restore.spool-page":          {1, 2000},
	"scan.answer-keys":            {7, 40},
	"scan.costly":                 {50, 300},
	"scan.folder-steps":           {1, 2},
	"scan.large-value":            {1, 100},
	"scan.partition-bytes":        {1, 300},
	"scan.staged-keys":            {1, 2},
	"standby.batch-keys":          {5, 30},
	"standby.rewritten-key":       {},
	"standby.step-bytes":          {1, 20000},
	"standby.transaction-bytes":   {200, 8000},
	"store.cached-value":          {2, 100},
	"store.history-entries":       {1, 4},
	"store.install-index":         {1, 200},
	"store.long-replay":           {20, 200},
	"store.open-files":            {2, 3},
	"store.pointers":              {3, 50},
	"store.prune-bytes":           {1, 300},
	"store.repair-page":           {1, 4000},
	"store.table-bytes":           {8000, 30000},
	"store.value-buffer":          {1, 10000},
	"txn.answer":                  {},
	"txn.commit":                  {},
	"txn.confirm":                 {},
	"txn.decide":                  {},
	"txn.exact-deletes":           {1, 4},
	"txn.prepare":                 {},
	"txn.resolve":                 {},
	"txn.vote":                    {},
	"txn.window":                  {1, 2000},
	"wal.frame":                   {300, 8000},
	"watch.new-bytes":             {1, 500},
	"watch.old-bytes":             {300, 3000},
	"watch.queue-bytes":           {500, 4000},
	"watch.state-bytes":           {1, 1000},
	"watch.state-position":        {1, 500},
}

// knobs implements knob.Simulation.
type knobs struct {
	processes *registry
	shrunk    map[string]int // set before any member starts

	mu      sync.Mutex
	taken   map[string]bool
	traps   map[trap]func()
	budgets map[*process][]budget
}

// trap is the next moment at which a process takes a path.
type trap struct {
	process *process
	path    string
}

func newKnobs(r *registry) *knobs {
	return &knobs{
		processes: r, shrunk: map[string]int{}, taken: map[string]bool{}, traps: map[trap]func(){},
		budgets: map[*process][]budget{},
	}
}

// shrinkThresholds makes a random part of the thresholds tiny. If all were, some would keep the data from others.
func (w *world) shrinkThresholds() {
	random := rand.New(rand.NewPCG(w.seed, 1)) // a new threshold does not change the seed's other choices
	percent := 25 * (1 + random.IntN(3))
	for _, name := range slices.Sorted(maps.Keys(tinyValues)) {
		if values := tinyValues[name]; len(values) > 0 && random.IntN(100) < percent {
			w.knobs.shrunk[name] = values[random.IntN(len(values))]
		}
	}
	if *shrink != "" {
		maps.DeleteFunc(w.knobs.shrunk, func(name string, _ int) bool { return !strings.HasPrefix(name, *shrink) })
	}
	w.say("thresholds: %v", w.knobs.shrunk)
}

func (k *knobs) Value(name string, usual int) int {
	if tiny, ok := k.shrunk[name]; ok {
		return min(tiny, usual)
	}
	if len(tinyValues[name]) == 0 {
		panic("tinyValues lacks the threshold " + name)
	}
	return usual
}

func (k *knobs) Took(name string) {
	if tinyValues[name] == nil {
		panic("tinyValues lacks the path " + name)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.taken[name] = true
	if at := (trap{k.caller(), name}); k.traps[at] != nil {
		k.traps[at]()
		delete(k.traps, at)
	}
}

// caller returns nil for a goroutine that belongs to no process.
func (k *knobs) caller() *process {
	if p, ok := k.processes.byLabels.Load(goroutineLabels()); ok {
		return p.(*process)
	}
	return nil
}

// setTrap makes the process call strike, which must not wait. nil removes the trap.
func (k *knobs) setTrap(at trap, strike func()) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.traps[at] = strike
}

func (k *knobs) paths() []string {
	k.mu.Lock()
	defer k.mu.Unlock()
	return slices.Collect(maps.Keys(k.taken))
}

// seedsForAllPaths is how many seeds of TestCluster must take each path between them.
const seedsForAllPaths = 50

// checkPaths prints how many seeds have taken each path.
func checkPaths(t *testing.T, outcomes []outcome) {
	seeds := map[string]int{}
	for i := range outcomes {
		for _, name := range outcomes[i].Paths {
			seeds[name]++
		}
	}
	var missed []string
	for _, name := range slices.Sorted(maps.Keys(tinyValues)) {
		fmt.Printf("%8d  seeds took the path %s\n", seeds[name], name)
		if seeds[name] == 0 {
			missed = append(missed, name)
		}
	}
	if len(outcomes) >= seedsForAllPaths && *only == "" && *shrink == "" {
		require.Empty(t, missed, "no seed has taken these paths: add a client that does, or a smaller value")
	}
}
