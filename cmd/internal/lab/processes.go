package lab

import (
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/bench"
	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/cmd/internal/local"
	"github.com/kringdb/kring/internal/parse"
	"github.com/kringdb/kring/internal/redact"
)

// processFlags holds the flag that selects the processes whose CPU, memory and disk a run measures.
type processFlags struct{ specs []string }

const (
	processesOfDev = "dev"
	processesNone  = "none"
)

func (f *processFlags) register(cmd *cobra.Command) {
	cmd.Flags().StringArrayVar(&f.specs, "process", nil, "measure a process too: NAME=PID, NAME=http://HOST:PORT/metrics, "+
		"dev for those of the kring dev that runs, or none; repeatable (dev is meant where --addr is its gateway)")
}

// newProcessLister returns the function for bench.Config.Processes, or nil if no process is measured.
func (f *processFlags) newProcessLister(t *targetFlags) (func() map[string]bench.ProcessRef, error) {
	fixed := map[string]bench.ProcessRef{}
	dev := len(f.specs) == 0 && t.kind == targetREST
	address := t.addresses
	for _, word := range f.specs {
		name, where, ok := strings.Cut(word, "=")
		pid, err := parse.Int(where, 32)
		switch {
		case word == processesNone && len(f.specs) == 1:
			return nil, nil
		case word == processesOfDev:
			dev, address = true, nil
		case ok && name != "" && strings.HasPrefix(where, "http://"):
			fixed[name] = bench.ProcessRef{Metrics: where}
		case ok && name != "" && err == nil && pid > 0:
			fixed[name] = bench.ProcessRef{Pid: int(pid)}
		default:
			return nil, exit.Usagef("--process %q: write NAME=PID, NAME=http://HOST:PORT/metrics, dev, or none alone",
				redact.InvalidAddress(word))
		}
	}
	if dev {
		state, ok, err := findDev(address)
		switch {
		case err != nil:
			return nil, err
		case !ok && address == nil:
			return nil, exit.Usagef("--process dev: there must be exactly one running kring dev: name the processes as NAME=PID instead")
		case ok:
			return func() map[string]bench.ProcessRef { return devProcesses(state, fixed) }, nil
		}
	}
	if len(fixed) == 0 {
		return nil, nil
	}
	return func() map[string]bench.ProcessRef { return fixed }, nil
}

// findDev returns the running kring dev whose first gateway is among the addresses. If addresses is nil, it returns the
// only one that runs.
func findDev(addresses []string) (local.DevState, bool, error) {
	states, err := local.RunningDevs()
	if err != nil {
		return local.DevState{}, false, err
	}
	if addresses != nil {
		states = slices.DeleteFunc(states, func(s local.DevState) bool {
			return !slices.ContainsFunc(addresses, func(a string) bool { return strings.TrimSuffix(a, "/") == s.Address })
		})
	}
	if len(states) != 1 {
		return local.DevState{}, false, nil
	}
	return states[0], true, nil
}

// devProcesses returns the current processes of the members, which change when members are killed and started.
func devProcesses(s local.DevState, fixed map[string]bench.ProcessRef) map[string]bench.ProcessRef {
	refs := maps.Clone(fixed)
	if !s.Processes {
		refs[processesOfDev] = bench.ProcessRef{Pid: s.Pid} // one process with all members
		return refs
	}
	now, err := local.FindDev(s.Data)
	if err != nil {
		return refs // kring dev has ended
	}
	for id, pid := range now.Members {
		if pid > 0 {
			refs[id] = bench.ProcessRef{Pid: pid}
		}
	}
	return refs
}
