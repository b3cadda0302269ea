package experiment

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/kringdb/kring/bench"
)

// Step is one measurement of a system.
type Step struct {
	Name     string        `json:"name"`
	Workload string        `json:"workload"` // one of bench.WorkloadNames
	Workers  int           `json:"workers"`
	Rate     float64       `json:"rate"` // operations a second; 0 for a closed loop
	WarmUp   time.Duration `json:"warm_up_ns"`
	Duration time.Duration `json:"duration_ns"`
	// WatchClients is the number of clients that the watchers are spread over; 0: there are no watchers.
	WatchClients int `json:"watch_clients,omitempty"`
	// ValueSize is set for a step with keys and values of its own; 0: it uses those of the Setup.
	ValueSize int `json:"value_size_bytes,omitempty"`
	// Keys is set for a step that uses only the first keys, and Prefix for one with keys of its own.
	Keys   uint64 `json:"keys,omitempty"`
	Prefix string `json:"prefix,omitempty"`
	// HotWrites: other callers write a few of the keys meanwhile. Kill: a server is killed, and stays down.
	HotWrites bool `json:"hot_writes,omitempty"`
	Kill      bool `json:"kill,omitempty"`
	// Timeout is when a caller gives up a write, and the most that it may start late; 0: the system's own timeout.
	Timeout time.Duration `json:"timeout_ns,omitempty"`

	// peakRateSteps names the steps that determine Rate: half of the highest throughput that the reference reached in
	// them.
	peakRateSteps []string
}

// The steps.
const (
	Put64   = "put-64" // a closed loop of 64 callers
	Put256  = "put-256"
	Put1    = "put-1"
	Get64   = "get-64"
	A64     = "a-64" // YCSB A
	B64     = "b-64"
	PutHalf = "put-half" // an open loop at half of the peak rate
	GetHalf = "get-half"
	Page    = "page" // one caller lists 100 keys at a time
	List    = "list" // one caller lists all keys at a time

	prefix64 = "prefix-64" // 64 callers list the ten keys of a prefix, with their values

	Watch       = "watch"        // 64 writers, and 100 watchers with a client each
	WatchShared = "watch-shared" // the same, but the watchers share one client
	WatchDelay  = "watch-delay"  // 50 writes a second, and 100 watchers with a client each

	Put4K   = "put-4k" // 64 callers, with values of 4 KiB
	Put16K  = "put-16k"
	Put256K = "put-256k"
	Get256K = "get-256k"

	Tag64        = "tag-64"        // 64 callers write two keys at a time; all keys have the same hash tag
	Pair1        = "pair-1"        // one caller writes two keys at a time
	Transfer64   = "transfer-64"   // 64 callers read two keys, and write both if they are unchanged
	TransferHot  = "transfer-hot"  // the same on 10 keys
	TransferKill = "transfer-kill" // transfer-64 while a node is killed
	WideHot      = "wide-hot"      // one caller writes 1,024 keys at a time, while 64 callers write 10 of them
)

var (
	largeValueSteps = []string{Put4K, Put16K, Put256K, Get256K}
	restSteps       = append([]string{Put64, Get64, Page, List, prefix64, Transfer64}, largeValueSteps...)
)

// referenceSystem is the system whose peak rates determine the rates of open loops.
const referenceSystem = "etcd"

// steps lists all steps, in the order in which each system runs them. Open loops have 0 workers, which means the
// default of package bench.
var steps = []Step{
	{Name: Put64, Workload: "put", Workers: 64},
	{Name: Put256, Workload: "put", Workers: 256},
	{Name: Put1, Workload: "put", Workers: 1},
	{Name: Get64, Workload: "get", Workers: 64},
	{Name: A64, Workload: "a", Workers: 64},
	{Name: B64, Workload: "b", Workers: 64},
	{Name: PutHalf, Workload: "put", peakRateSteps: []string{Put64, Put256}},
	{Name: GetHalf, Workload: "get", peakRateSteps: []string{Get64}},
	{Name: Page, Workload: "page", Workers: 1},
	{Name: List, Workload: "list", Workers: 1},
	{Name: prefix64, Workload: "prefix", Workers: 64},
	{Name: Pair1, Workload: "pair", Workers: 1},
	{Name: Transfer64, Workload: "transfer", Workers: 64},
	{Name: TransferHot, Workload: "transfer", Workers: 64, Keys: hotKeyCount},
	// These add keys, so they come after the listings.
	{Name: Tag64, Workload: "pair", Workers: 64, Prefix: "{tag}"},
	{Name: WideHot, Workload: "wide", Workers: 1, Prefix: "wide", Keys: bench.WideKeys, HotWrites: true},
	{Name: WatchDelay, Workload: "put", Rate: 50, WatchClients: watcherCount},
	{Name: Watch, Workload: "put", Workers: 64, WatchClients: watcherCount},
	{Name: WatchShared, Workload: "put", Workers: 64, WatchClients: 1},
	{Name: Put4K, Workload: "put", Workers: 64, ValueSize: 4 << 10},
	{Name: Put16K, Workload: "put", Workers: 64, ValueSize: 16 << 10},
	{Name: Put256K, Workload: "put", Workers: 64, ValueSize: 256 << 10},
	{Name: Get256K, Workload: "get", Workers: 64, ValueSize: 256 << 10},
	{Name: TransferKill, Workload: "transfer", Workers: 64, Kill: true}, // last, because the node stays down
}

// StepNames returns the names of all steps.
func StepNames() []string {
	names := make([]string, len(steps))
	for i := range steps {
		names[i] = steps[i].Name
	}
	return names
}

// System is a system in the comparison.
type System struct {
	Name  string
	Peer  string // its name in --peers; "" for Kring's own systems
	Steps []string
}

// The names of the systems.
const (
	Kring           = "kring"                  // the Go client
	KringTwo        = "kring-two-copies"       // the Go client, with two copies like Redis
	KringREST       = "kring-rest"             // REST through a gateway
	Baseline        = "kring-baseline"         // the Go client and the servers of another build
	BaselineServers = "kring-baseline-servers" // the servers of another build, for steps that it does not know
	Handler         = "handler"                // net/http and chi, without a store
	Etcd            = referenceSystem
	EtcdREST        = "etcd-rest"      // etcd through its JSON gateway
	Consul          = "consul"         // Consul's KV store over HTTP, with consistent reads
	NATS            = "nats"           // NATS with a sync of every message
	NATSDefaults    = "nats-defaults"  // NATS with default settings
	Redis           = "redis"          // Redis with the safest settings
	RedisDefaults   = "redis-defaults" // Redis with default settings
)

// systems lists all systems, in the order of the first round. Etcd is first, because its peak rates determine the rates
// for all systems.
var systems = []System{
	{Name: Etcd, Peer: Etcd, Steps: append(
		[]string{Put64, Put256, Get64, PutHalf, GetHalf, Page, List, prefix64, WatchDelay, Watch, WatchShared, Pair1, Transfer64, TransferHot},
		largeValueSteps...)},
	{Name: EtcdREST, Peer: Etcd, Steps: restSteps},
	{Name: Consul, Peer: Consul, Steps: []string{Put64, Get64, prefix64, Transfer64, Put16K}},
	{Name: Redis, Peer: Redis, Steps: []string{Put64, Put256, Get64, A64, B64, Page, List}},
	{Name: RedisDefaults, Peer: Redis, Steps: []string{Put64, Get64, A64, B64}},
	{Name: NATS, Peer: NATS, Steps: []string{Put64, Put256, Get64}},
	{Name: NATSDefaults, Peer: NATS, Steps: []string{Put64}},
	{Name: Kring, Steps: StepNames()},
	{Name: Baseline, Steps: []string{Put64, Put1, Get64}},
	{Name: BaselineServers, Steps: []string{Tag64}},
	{Name: KringTwo, Steps: []string{Put64}},
	{Name: KringREST, Steps: restSteps},
	{Name: Handler, Steps: []string{Get64}},
}

// Peers returns the names that --peers accepts.
func Peers() []string { return []string{Etcd, Consul, Redis, NATS} }

// Select returns Kring's own systems and those of the peers. only selects the steps of each system; if it is empty, all
// steps are selected. Select drops systems without a selected step.
func Select(peers, only []string) ([]System, error) {
	chosen, err := SelectWithBaseline(peers, only)
	return slices.DeleteFunc(chosen, func(s System) bool { return s.Name == Baseline || s.Name == BaselineServers }), err
}

// SelectWithBaseline is Select with the systems Baseline and BaselineServers.
func SelectWithBaseline(peers, only []string) ([]System, error) {
	for _, p := range peers {
		if !slices.Contains(Peers(), p) {
			return nil, fmt.Errorf("unknown peer %q: write some of %s", p, strings.Join(Peers(), ","))
		}
	}
	for _, s := range only {
		if !slices.Contains(StepNames(), s) {
			return nil, fmt.Errorf("unknown step %q: write some of %s", s, strings.Join(StepNames(), ","))
		}
	}
	var chosen []System
	for _, s := range systems {
		if s.Peer != "" && !slices.Contains(peers, s.Peer) {
			continue
		}
		s.Steps = slices.DeleteFunc(slices.Clone(s.Steps), func(name string) bool {
			return len(only) > 0 && !slices.Contains(only, name)
		})
		if len(s.Steps) > 0 {
			chosen = append(chosen, s)
		}
	}
	return chosen, nil
}

// Figure names a measured quantity that is compared.
type Figure string

// The figures.
const (
	Throughput Figure = "operations a second"
	P50        Figure = "p50"
	P99        Figure = "p99"
	CPU        Figure = "CPU seconds a million operations"
)

// Goal is a ratio that Kring should reach. A ratio of Throughput must be at least Bound, any other ratio at most Bound.
// If Bound is 0, the ratio is shown without a goal.
type Goal struct {
	Title       string
	Of, Against string // systems
	Step        string // the step of both systems, unless they are the same
	Figure      Figure
	Bound       float64
	Access      Access
}

// againstStep returns the step of Against. A goal that compares a system with itself compares Step with one caller's PUT.
func (g Goal) againstStep() string {
	if g.Of == g.Against {
		return Put1
	}
	return g.Step
}

// Met reports whether the ratio reaches Bound. The result means nothing if Bound is 0.
func (g Goal) Met(ratio float64) bool {
	if g.Figure == Throughput {
		return ratio >= g.Bound
	}
	return ratio <= g.Bound
}

// Want returns the goal as text.
func (g Goal) Want() string {
	if g.Bound == 0 {
		return "-"
	}
	if g.Figure == Throughput {
		return fmt.Sprintf("≥ %g ×", g.Bound)
	}
	return fmt.Sprintf("≤ %g ×", g.Bound)
}

var goals = []Goal{
	{"PUT, Go client, 64 callers", Kring, Etcd, Put64, Throughput, 0, Writing},
	{"PUT, Go client, 256 callers", Kring, Etcd, Put256, Throughput, 0, Writing},
	{"PUT, Go client, 64 callers", Kring, NATS, Put64, Throughput, 1.5, Writing},
	{"PUT, Go client, 256 callers", Kring, NATS, Put256, Throughput, 1.5, Writing},
	{"PUT, Go client, 64 callers", Kring, Redis, Put64, Throughput, 1.2, Writing},
	{"PUT, Go client, 256 callers", Kring, Redis, Put256, Throughput, 1.2, Writing},
	{"GET, Go client, 64 callers", Kring, Etcd, Get64, Throughput, 12, Reading},
	{"GET, Go client, 64 callers", Kring, Redis, Get64, Throughput, 0, Reading},
	{"YCSB A, zipfian, Go client, 64 callers", Kring, Redis, A64, Throughput, 1.2, Reading | Writing},
	{"YCSB B, zipfian, Go client, 64 callers", Kring, Redis, B64, Throughput, 1.2, Reading | Writing},
	{"REST GET, 64 connections", KringREST, Handler, Get64, Throughput, 0, Reading},
	{"REST GET, 64 connections", KringREST, EtcdREST, Get64, Throughput, 3, Reading},
	{"REST GET, 64 connections", KringREST, Consul, Get64, Throughput, 2, Reading},
	{"REST PUT, 64 connections", KringREST, EtcdREST, Put64, Throughput, 3, Writing},
	{"REST PUT, 64 connections", KringREST, Consul, Put64, Throughput, 2, Writing},
	{"PUT of 4 KiB, Go client", Kring, Etcd, Put4K, Throughput, 2, Writing},
	{"PUT of 16 KiB, Go client", Kring, Etcd, Put16K, Throughput, 2, Writing},
	{"PUT of 256 KiB, Go client", Kring, Etcd, Put256K, Throughput, 1.5, Writing},
	{"GET of 256 KiB, Go client", Kring, Etcd, Get256K, Throughput, 0, Reading},
	{"REST PUT of 4 KiB", KringREST, EtcdREST, Put4K, Throughput, 1.2, Writing},
	{"REST PUT of 16 KiB", KringREST, EtcdREST, Put16K, Throughput, 1.2, Writing},
	{"REST PUT of 16 KiB", KringREST, Consul, Put16K, Throughput, 0, Writing},
	{"REST PUT of 256 KiB", KringREST, EtcdREST, Put256K, Throughput, 1.2, Writing},
	{"REST GET of 256 KiB", KringREST, EtcdREST, Get256K, Throughput, 0, Reading},
	{"PUT, Go client, 64 callers", Kring, Baseline, Put64, Throughput, 1, Writing},
	{"PUT, Go client, 1 caller", Kring, Baseline, Put1, Throughput, 1, Writing},
	{"GET, Go client, 64 callers", Kring, Baseline, Get64, Throughput, 1, Reading},
	{"two keys of one hash tag, 64 callers", Kring, BaselineServers, Tag64, Throughput, 1, Writing},
	{"transfers, Go client, 64 callers", Kring, Etcd, Transfer64, Throughput, 1, Reading | Writing},
	{"transfers, REST, 64 connections", KringREST, EtcdREST, Transfer64, Throughput, 0, Reading | Writing},
	{"transfers, REST, 64 connections", KringREST, Consul, Transfer64, Throughput, 0, Reading | Writing},
	{"transfers, 64 callers on 10 keys", Kring, Etcd, TransferHot, Throughput, 0, Reading | Writing},
	{"a write of two keys against a PUT, 1 caller", Kring, Kring, Pair1, P50, 3.5, Writing},
	{"a write of two keys, 1 caller", Kring, Etcd, Pair1, P50, 0, Writing},
	{"p99 of GET at half of etcd's peak rate", Kring, Etcd, GetHalf, P99, 0.5, Reading},
	{"p99 of PUT at half of etcd's peak rate", Kring, Etcd, PutHalf, P99, 0.7, Writing},
	{"CPU of all servers, PUT, two copies", KringTwo, Redis, Put64, CPU, 1.5, Writing},
	{"CPU of all servers, PUT", Kring, Redis, Put64, CPU, 1.5, Writing},
	{"PUT, Go client, 64 callers", Kring, RedisDefaults, Put64, Throughput, 0, Writing},
	{"PUT, Go client, 64 callers", Kring, NATSDefaults, Put64, Throughput, 0, Writing},
	{"GET, Go client, 64 callers", Kring, NATS, Get64, Throughput, 0, Reading},
	{"a page of 100 keys, Go client", Kring, Etcd, Page, Throughput, 0, Reading},
	{"a page of 100 keys; Redis: SCAN, in no order", Kring, Redis, Page, Throughput, 0, Reading},
	{"all keys, Go client", Kring, Etcd, List, Throughput, 0, Reading},
	{"all keys; Redis: SCAN, in no order", Kring, Redis, List, Throughput, 0, Reading},
	{"all keys, REST", KringREST, EtcdREST, List, Throughput, 0.5, Reading},
	{"ten keys of a prefix, Go client, 64 callers", Kring, Etcd, prefix64, Throughput, 1, Reading},
	{"ten keys of a prefix, REST, 64 connections", KringREST, EtcdREST, prefix64, Throughput, 3, Reading},
	{"ten keys of a prefix, REST, 64 connections", KringREST, Consul, prefix64, Throughput, 2, Reading},
	{"events to 100 watchers, a client each", Kring, Etcd, Watch, Throughput, 0, Writing},
	{"events to 100 watchers, one client", Kring, Etcd, WatchShared, Throughput, 0, Writing},
	{"delay of the last of 100 watchers", Kring, Etcd, WatchDelay, P50, 0, Writing},
	{"delay of the last of 100 watchers", Kring, Etcd, WatchDelay, P99, 0, Writing},
}
