package experiment

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"time"

	"github.com/kringdb/kring/bench"
)

// Setup is the first message to a turn. It describes the system to start and its keys.
type Setup struct {
	System    string `json:"system"`
	Dir       string `json:"dir"`      // directory for the servers' data; must exist and be empty
	Binaries  string `json:"binaries"` // directory with the servers of the peers
	Keys      uint64 `json:"keys"`
	ValueSize int    `json:"value_size_bytes"`
	Seed      uint64 `json:"seed"`
	// Baseline is the other build of kring, for the system BaselineServers.
	Baseline string `json:"baseline,omitempty"`
	// Connections is the maximum number of connections that a client of REST may open; 0: 64.
	Connections int `json:"connections,omitempty"`
}

// Info describes a system.
type Info struct {
	Title     string    `json:"title"`
	Version   string    `json:"version,omitempty"`
	Servers   string    `json:"servers"` // number, kind and settings of the servers
	Client    string    `json:"client"`  // the client and how it is used
	Guarantee Guarantee `json:"guarantee"`
}

// Opened describes a system that is running and loaded.
type Opened struct {
	Info Info `json:"info"`
	// LoadedPerSecond is the rate of the load phase in keys a second.
	LoadedPerSecond float64 `json:"loaded_per_second"`
}

// turnReply is the answer of a turn to Setup and to each Step, on one line.
type turnReply struct {
	Error  string        `json:"error,omitempty"`
	Opened *Opened       `json:"opened,omitempty"`
	Result *bench.Result `json:"result,omitempty"`
}

// Running is a system that accepts requests.
type Running struct {
	Info   Info
	Target bench.Target
	// Processes are the servers whose CPU and memory are measured.
	Processes map[string]bench.ProcessRef
	// Unverified is true if the system does not return the values that were written.
	Unverified bool
	// Connect opens another client for watchers. It is nil if watching is not measured.
	Connect func(ctx context.Context) (WatchClient, error)
	// Kill kills one server that has data. It may be nil.
	Kill func() error
	// Close stops the servers.
	Close func() error
}

// Open starts a system, and returns once it accepts requests.
type Open func(ctx context.Context, s Setup) (*Running, error)

// generatorMaxProcs returns the number of processors for a generator that shares the machine with the servers. It is
// half of them, unless GOMAXPROCS is set. With all processors, Redis reached the same throughput, and Kring a lower
// one.
func generatorMaxProcs() int {
	if os.Getenv("GOMAXPROCS") != "" {
		return runtime.GOMAXPROCS(0)
	}
	return max(1, runtime.NumCPU()/2)
}

// Serve runs a turn. It reads a Setup from in, opens the system and loads it. Then it carries out one Step after the
// other, and answers each with a line on out. When in ends, Serve returns, even in the middle of a step. So a turn ends
// with its parent.
func Serve(ctx context.Context, in io.Reader, out io.Writer, open Open) (err error) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(generatorMaxProcs()))
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	decoder, encoder := json.NewDecoder(in), json.NewEncoder(out)
	var setup Setup
	if err := decoder.Decode(&setup); err != nil {
		return fmt.Errorf("read what to set up: %w", err)
	}
	requests := make(chan Step)
	go func() {
		defer cancel()
		defer close(requests)
		for {
			var s Step
			if err := decoder.Decode(&s); err != nil {
				return // the input has ended, or the parent is gone
			}
			select {
			case requests <- s:
			case <-ctx.Done():
				return
			}
		}
	}()
	answer := func(r turnReply, err error) error {
		if err != nil {
			r = turnReply{Error: err.Error()}
		}
		return errors.Join(err, encoder.Encode(r))
	}
	running, err := open(ctx, setup)
	if err != nil {
		return answer(turnReply{}, fmt.Errorf("start %s: %w", setup.System, err))
	}
	defer func() { err = errors.Join(err, running.Target.Close(), running.Close()) }()
	opened, err := running.loadKeys(ctx, setup)
	if err := answer(turnReply{Opened: opened}, err); err != nil {
		return err
	}
	for s := range requests {
		result, err := running.measure(ctx, setup, s)
		if err := answer(turnReply{Result: result}, err); err != nil {
			return err
		}
	}
	return nil
}

func (s Setup) data() *Data { return &Data{Keys: s.Keys, ValueSize: s.ValueSize, Seed: s.Seed} }

// loadKeys writes every key once, unless the system is not a store.
func (r *Running) loadKeys(ctx context.Context, s Setup) (*Opened, error) {
	o := &Opened{Info: r.Info}
	if r.Info.Guarantee.Reads == NoStore {
		return o, nil
	}
	var err error
	o.LoadedPerSecond, err = s.data().loadKeys(ctx, r.Target, loadWorkers, nil)
	return o, err
}

// largeBytesPerKey sets the number of keys of a step with large values. Together they have this many bytes for each key
// of the Setup: by default, 128 MB.
const largeBytesPerKey = 1280

func (r *Running) measure(ctx context.Context, setup Setup, s Step) (*bench.Result, error) {
	d := setup.data()
	d.WarmUp, d.Duration = s.WarmUp, s.Duration
	if s.WatchClients > 0 {
		return r.measureWatching(ctx, d, s)
	}
	if s.ValueSize > 0 {
		d.keyPrefix, d.ValueSize, d.Keys = s.Name, s.ValueSize, max(1, d.Keys*largeBytesPerKey/uint64(s.ValueSize))
	}
	if s.ValueSize > 0 && s.Workload == "get" {
		if _, err := d.loadKeys(ctx, r.Target, s.Workers, nil); err != nil {
			return nil, err
		}
	}
	d.keyPrefix, d.Keys = cmp.Or(s.Prefix, d.keyPrefix), cmp.Or(s.Keys, d.Keys)
	end := r.startInterference(ctx, d, s)
	target := r.Target
	if s.Timeout > 0 {
		target = putTimeoutTarget{target, s.Timeout}
	}
	result, err := d.run(ctx, s.Workload, r.Processes, bench.Config{
		Target: target, Pace: bench.Pace{Rate: s.Rate, Workers: s.Workers, MaxLag: s.Timeout}, Unverified: r.Unverified,
	})
	return result, errors.Join(err, end())
}

// putTimeoutTarget is a Target whose writes end after a timeout.
type putTimeoutTarget struct {
	bench.Target
	timeout time.Duration
}

func (t putTimeoutTarget) Put(ctx context.Context, key, value []byte) (uint64, error) {
	ctx, cancel := context.WithTimeout(ctx, t.timeout)
	defer cancel()
	return t.Target.Put(ctx, key, value)
}
