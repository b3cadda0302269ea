package main

import (
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/cmd/internal/config"
)

// mainProcessDir is the directory of process 1. In a container, that is the member, or an init program with the member's
// command line at the end of its own.
const mainProcessDir = "/proc/1"

// probedFlags has, for each command that runs a member, the flags with an address that serves /readyz. The first one
// that is set applies.
var probedFlags = map[string][]string{
	"coordinator": {"metrics"},
	"node":        {"metrics", "http", "https"},
	"gateway":     {"http", "https"},
	"dev":         {"http"},
}

// defaultProbeAddresses returns the address of the member that runs as the process with this directory in /proc. If
// the process is no member, it returns the default addresses of all roles. A health check does not receive the flags of
// its container's command, so it reads them there.
func defaultProbeAddresses(process string) ([]string, error) {
	args := readProcStrings(filepath.Join(process, "cmdline"))
	cmd, rest := memberCommand(args)
	if cmd == nil {
		return probeAddresses, nil
	}
	names := probedFlags[cmd.Name()]
	environment := readProcStrings(filepath.Join(process, "environ"))
	if environment == nil { // the process belongs to another user, and a health check has the same variables
		environment = os.Environ()
	}
	err := cmd.ParseFlags(rest)
	if err == nil {
		err = config.Apply(cmd, lookupIn(environment))
	}
	if err != nil {
		return nil, fmt.Errorf("settings of the container's %s: %w", cmd.Name(), err)
	}
	for _, name := range names {
		if address := cmd.Flags().Lookup(name).Value.String(); address != "" {
			return []string{dialable(address)}, nil
		}
	}
	return nil, fmt.Errorf("the %s in this container serves no health check: set its --%s", cmd.Name(), names[0])
}

// memberCommand returns the command and its flags if a command line runs a member, and nil otherwise.
func memberCommand(args []string) (*cobra.Command, []string) {
	at := slices.IndexFunc(args, func(arg string) bool { return filepath.Base(arg) == "kring" })
	if at < 0 {
		return nil, nil
	}
	root := newRoot()
	if cmd, rest, err := root.Find(args[at+1:]); err == nil && cmd.Parent() == root && probedFlags[cmd.Name()] != nil {
		return cmd, rest
	}
	return nil, nil
}

// readProcStrings returns the strings in a file of /proc; nil if the file is missing or may not be read.
func readProcStrings(path string) []string {
	text, err := os.ReadFile(path)
	if err != nil || len(text) == 0 {
		return nil
	}
	return strings.Split(strings.TrimSuffix(string(text), "\x00"), "\x00")
}

// lookupIn returns os.LookupEnv for a list of NAME=VALUE.
func lookupIn(environment []string) func(string) (string, bool) {
	return func(name string) (string, bool) {
		for _, entry := range environment {
			if value, found := strings.CutPrefix(entry, name+"="); found {
				return value, true
			}
		}
		return "", false
	}
}

// dialable returns the address at which this machine reaches a listener.
func dialable(listen string) string {
	host, port, err := net.SplitHostPort(listen)
	if ip, notIP := netip.ParseAddr(host); err == nil && (host == "" || notIP == nil && ip.IsUnspecified()) {
		return net.JoinHostPort("127.0.0.1", port)
	}
	return listen
}
