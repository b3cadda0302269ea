package node

import (
	"bytes"
	"context"
	"fmt"
	"reflect"
	"runtime"
	"runtime/pprof"
	"slices"
	"strings"
	"testing"

	"github.com/google/pprof/profile"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/kringdb/kring/ring"
)

const (
	budgetCallers = 64
	budgetKeys    = 100_000
	project       = "github.com/kringdb/kring/"
	transport     = "google.golang.org/grpc/internal/transport."
	pebblePackage = "github.com/cockroachdb/pebble/v2."
)

// stage is a part of the work for a request. A sample belongs to the stage of the innermost function on its stack that
// belongs to any of stages. If there is none, it belongs to the stage of its innermost function in rests.
type stage struct {
	name      string
	functions []string // prefixes of their names
}

// functionNames returns the names that functions have in a profile. Unlike a string, a reference follows a rename.
func functionNames(functions ...any) (names []string) {
	for _, f := range functions {
		names = append(names, runtime.FuncForPC(reflect.ValueOf(f).Pointer()).Name())
	}
	return names
}

var stages = []stage{
	{"client: route, queue, wait", []string{project + "ring/client.(*Client)."}},
	{"client: a frame made and sent", []string{project + "ring/client.(*batchStream).sendLoop"}},
	{"client: answers taken, callers woken", []string{project + "ring/client.(*batchStream).receiveLoop"}},
	{"node: requests taken", functionNames((*session).receive)},
	{"node: values read", functionNames((*Node).prepareRequest)},
	{"node: the protocol", []string{project + "node/internal/replica.(*Core)."}},
	{"node: the log written", []string{project + "node/store/internal/wal.(*Log).run"}},
	{"node: the log synced", []string{project + "node/store/internal/wal.(*Log).sync"}},
	{"node: durable, what follows", functionNames((*engine).onLogSynced)},
	{"node: frames to peers", functionNames((*link).run)},
	{"node: frames from peers", functionNames((*Node).Exchange)},
	{"node: applied", functionNames((*engine).applyLoop)},
	{"node: answers sent", functionNames((*session).writeLoop, (*session).flush)},
	{"node: ticks, heartbeats", functionNames((*engine).tickLoop, (*Node).heartbeatLoop)},
	{"gRPC: bytes from sockets", []string{transport + "(*http2Server).HandleStreams", transport + "(*http2Client).reader"}},
	{"gRPC: bytes to sockets", []string{transport + "(*loopyWriter).run"}},
	{"Pebble: flushes, compactions", []string{pebblePackage + "(*DB).compact", pebblePackage + "(*DB).flush", pebblePackage + "(*DB).runCompaction"}},
	{"Go: collector", []string{"runtime.gcBgMarkWorker", "runtime.gcAssistAlloc", "runtime.bgsweep", "runtime.bgscavenge", "runtime.gcStart"}},
	{"Go: monitor", []string{"runtime.sysmon"}},
}

const theBenchmark = "the benchmark" // not in the output

var rests = []stage{
	{theBenchmark, []string{
		project + "node.inParallel", project + "node.times", project + "node.allocations", project + "node.stageCosts", "golang.org/x/sync/errgroup",
	}},
	{"client: the rest", []string{project + "ring/client."}},
	{"node: the rest", []string{project + "node"}},
	{"gRPC: the rest", []string{"google.golang.org/grpc"}},
	{"Pebble: the rest", []string{"github.com/cockroachdb/pebble"}},
	{"Go: scheduler, network poller", []string{"runtime.mcall", "runtime.schedule", "runtime.findRunnable", "runtime.mstart", "runtime.park_m"}},
}

// inKernel contains prefixes of the innermost functions of samples that were taken in a system call.
var inKernel = []string{"internal/runtime/syscall", "syscall.", "runtime.futex", "runtime.usleep", "runtime.write1", "runtime.madvise"}

// BenchmarkBudget measures what each stage of a PUT and of a GET costs: microseconds of CPU, the part of them in system
// calls, and allocations. Three nodes and the client are in one process, on real disks, with 64 callers and values of
// 128 bytes.
//
//	go test ./node -run '^$' -bench Budget -benchtime 100000x -v
func BenchmarkBudget(b *testing.B) {
	useThreads(b)
	c := newCluster(b, 3, ring.Settings{Partitions: 1024, Replicas: 3, MinInSync: 2})
	cl := c.client()
	value := make([]byte, 128)
	put := func(ctx context.Context, i int) error {
		_, err := cl.Put(ctx, benchKey(i%budgetKeys), value)
		return err
	}
	get := func(ctx context.Context, i int) error {
		_, err := cl.Get(ctx, benchKey(i%budgetKeys))
		return err
	}
	times(b, budgetKeys, put)
	b.Run("put", func(b *testing.B) { stageCosts(b, put) })
	b.Run("get/first", func(b *testing.B) { stageCosts(b, get) }) // from Pebble's tables, if b.N is at most budgetKeys
	times(b, budgetKeys, get)
	b.Run("get/kept", func(b *testing.B) { stageCosts(b, get) }) // from the value caches of the nodes
}

// stageCosts measures the CPU time of b.N operations. Then it runs a tenth as many operations and records all
// their allocations.
func stageCosts(b *testing.B, op func(ctx context.Context, i int) error) {
	var cpu bytes.Buffer
	require.NoError(b, pprof.StartCPUProfile(&cpu), "-cpuprofile is in the way")
	inParallel(b, budgetCallers, op)
	pprof.StopCPUProfile()
	b.StopTimer()
	if b.N < 1000 {
		return // the short run with which package testing begins
	}
	recorded := b.N / 10
	rate := runtime.MemProfileRate
	runtime.MemProfileRate = 1
	before := allocations(b)
	times(b, recorded, op)
	after := allocations(b)
	runtime.MemProfileRate = rate
	spent, err := profile.Parse(&cpu)
	require.NoError(b, err)
	b.Log("\n" + budgetTable(costsOf(spent, 1, b.N), costsOf(after, 0, recorded).less(costsOf(before, 0, recorded))))
}

// times runs op n times, from budgetCallers callers.
func times(b *testing.B, n int, op func(ctx context.Context, i int) error) {
	var callers errgroup.Group
	callers.SetLimit(budgetCallers)
	for i := range n {
		callers.Go(func() error { return op(b.Context(), i) })
	}
	require.NoError(b, callers.Wait())
}

// allocations returns the profile of all allocations so far. Only after two collections does it contain all of them.
func allocations(b *testing.B) *profile.Profile {
	b.Helper()
	runtime.GC()
	runtime.GC()
	var out bytes.Buffer
	require.NoError(b, pprof.Lookup("allocs").WriteTo(&out, 0))
	p, err := profile.Parse(&out)
	require.NoError(b, err)
	return p
}

// cost is what a stage costs for one operation: nanoseconds or allocations.
type cost struct{ all, kernel float64 }

type costs map[string]cost

// costsOf adds up one kind of value of a profile's samples by stage, and divides each sum by the number of operations.
func costsOf(p *profile.Profile, value, operations int) costs {
	c := costs{}
	for _, s := range p.Sample {
		name, kernel := stageOf(s)
		per := float64(s.Value[value]) / float64(operations)
		sum := c[name]
		sum.all += per
		if kernel {
			sum.kernel += per
		}
		c[name] = sum
	}
	return c
}

func (c costs) less(before costs) costs {
	for name, b := range before {
		c[name] = cost{all: c[name].all - b.all}
	}
	return c
}

const otherStage = "everything else"

// stageOf returns the stage of a sample, and whether the sample was taken in a system call.
func stageOf(s *profile.Sample) (name string, kernel bool) {
	var stack []string
	for _, l := range s.Location {
		for _, line := range l.Line {
			stack = append(stack, line.Function.Name)
		}
	}
	kernel = len(stack) > 0 && begins(stack[0], inKernel)
	for _, of := range [][]stage{stages, rests} {
		for _, function := range stack {
			if at := slices.IndexFunc(of, func(s stage) bool { return begins(function, s.functions) }); at >= 0 {
				return of[at].name, kernel
			}
		}
	}
	return otherStage, kernel
}

func begins(function string, with []string) bool {
	return slices.ContainsFunc(with, func(w string) bool { return strings.HasPrefix(function, w) })
}

// budgetTable returns the costs as a Markdown table, without the stages that cost almost nothing.
func budgetTable(cpu, allocated costs) string {
	var out strings.Builder
	out.WriteString("| stage | CPU, µs | of it system calls | allocations |\n|---|---|---|---|\n")
	var all, system, objects float64
	for _, s := range slices.Concat(stages, rests, []stage{{name: otherStage}}) {
		if s.name == theBenchmark {
			continue
		}
		spent, made := cpu[s.name], allocated[s.name].all
		all, system, objects = all+spent.all, system+spent.kernel, objects+made
		if spent.all >= 50 || made >= 0.05 {
			fmt.Fprintf(&out, "| %s | %.1f | %.1f | %.1f |\n", s.name, spent.all/1e3, spent.kernel/1e3, made)
		}
	}
	fmt.Fprintf(&out, "| **all** | **%.1f** | **%.1f** | **%.1f** |\n", all/1e3, system/1e3, objects)
	return out.String()
}
