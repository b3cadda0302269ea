package bench

import (
	"bufio"
	"os"
	"runtime"
	"runtime/debug"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/kringdb/kring/bench/internal/cputime"
)

// cpuUsage is the CPU time of this process and of the machine. The machine fields are zero if the system does not
// report them.
type cpuUsage struct {
	sampledAt                time.Time
	elapsed                  time.Duration
	processCPU               time.Duration
	machineBusy, machineIdle time.Duration
}

func readCPUUsage() cpuUsage {
	u := cpuUsage{sampledAt: time.Now()}
	var r unix.Rusage
	if unix.Getrusage(unix.RUSAGE_SELF, &r) == nil {
		u.processCPU = time.Duration(r.Utime.Nano() + r.Stime.Nano())
	}
	machine := cputime.Read()
	u.machineBusy, u.machineIdle = time.Duration(machine.Busy), time.Duration(machine.Idle)
	return u
}

func (u cpuUsage) since(before cpuUsage) cpuUsage {
	return cpuUsage{
		elapsed: u.sampledAt.Sub(before.sampledAt), processCPU: u.processCPU - before.processCPU,
		machineBusy: u.machineBusy - before.machineBusy, machineIdle: u.machineIdle - before.machineIdle,
	}
}

// LoadAverage returns the machine's load average of the last minute; 0: the system does not report it.
func LoadAverage() float64 {
	b, err := os.ReadFile("/proc/loadavg")
	if err != nil {
		return 0
	}
	first, _, _ := strings.Cut(string(b), " ")
	average, err := strconv.ParseFloat(first, 64)
	if err != nil {
		return 0
	}
	return average
}

// Machine describes the machine on which a result was measured.
type Machine struct {
	OS          string `json:"os"`
	Arch        string `json:"arch"`
	Kernel      string `json:"kernel,omitempty"`
	CPU         string `json:"cpu,omitempty"`
	Cores       int    `json:"cores"`
	MaxProcs    int    `json:"gomaxprocs"`
	MemoryBytes uint64 `json:"memory_bytes,omitempty"`
}

func readMachine() Machine {
	m := Machine{OS: runtime.GOOS, Arch: runtime.GOARCH, Cores: runtime.NumCPU(), MaxProcs: runtime.GOMAXPROCS(0)}
	var name unix.Utsname
	if unix.Uname(&name) == nil {
		m.Kernel = unix.ByteSliceToString(name.Release[:])
	}
	m.CPU = readProcField("/proc/cpuinfo", "model name")
	if kib, err := strconv.ParseUint(strings.TrimSuffix(readProcField("/proc/meminfo", "MemTotal"), " kB"), 10, 64); err == nil {
		m.MemoryBytes = kib << 10
	}
	return m
}

// readProcField returns the value of the first line "name : value", or "" if there is none.
func readProcField(path, name string) string {
	f, err := os.Open(path)
	if err != nil {
		return ""
	}
	defer f.Close() //nolint:errcheck // only read
	for s := bufio.NewScanner(f); s.Scan(); {
		if k, v, ok := strings.Cut(s.Text(), ":"); ok && strings.TrimSpace(k) == name {
			return strings.TrimSpace(v)
		}
	}
	return ""
}

// Versions lists the software versions behind a result.
type Versions struct {
	Go       string            `json:"go"`
	Revision string            `json:"revision,omitempty"` // commit of the generator's source
	Modified bool              `json:"modified,omitempty"`
	Modules  map[string]string `json:"modules,omitempty"` // modules that carry requests
}

func readVersions() Versions {
	v := Versions{Go: runtime.Version(), Modules: map[string]string{}}
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return v
	}
	for _, s := range info.Settings {
		switch s.Key {
		case "vcs.revision":
			v.Revision = s.Value
		case "vcs.modified":
			v.Modified = s.Value == "true"
		}
	}
	for _, d := range info.Deps {
		switch d.Path {
		case "google.golang.org/grpc", "github.com/valyala/fasthttp", "github.com/HdrHistogram/hdrhistogram-go":
			v.Modules[d.Path] = d.Version
		}
	}
	return v
}
