// Package machine finds the nodes that share a machine although no --machine says so.
//
// The leader of the coordinators reads the machine from a node's address, and stores nothing. So a rolling upgrade
// of the nodes changes no placement.
package machine

import (
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/kringdb/kring/ring"
)

// Resolve returns t, or a copy of it in which nodes that share a host and name no machine have that host as the machine
// in their Member.Zone. The copy shares its partitions with t, and is only for planning.
//
// A cluster with all its nodes at one loopback address is a trial, as in kring dev. Its nodes stand for separate
// machines.
func Resolve(t *ring.Table) *ring.Table {
	hosts, nodesOn := make([]string, len(t.Members)), map[string]int{}
	for i := range t.Members {
		hosts[i] = hostOf(t.Members[i].Address)
		if hosts[i] != "" {
			nodesOn[hosts[i]]++
		}
	}
	resolved := t
	for i, host := range hosts {
		zone, named := ring.SplitZone(t.Members[i].Zone)
		isTrial := len(nodesOn) == 1 && isLoopback(host)
		if named != "" || nodesOn[host] < 2 || isTrial {
			continue
		}
		if resolved == t {
			resolved = new(*t)
			resolved.Members = slices.Clone(t.Members)
		}
		resolved.Members[i].Zone = ring.JoinZone(zone, host)
	}
	return resolved
}

// hostOf returns the IP address or name in HOST:PORT. It is empty for the nodes that a preview adds, which have no
// address.
func hostOf(address string) string {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return ""
	}
	return strings.ToLower(host)
}

func isLoopback(host string) bool {
	ip, err := netip.ParseAddr(host)
	return err == nil && ip.IsLoopback() || host == "localhost"
}

// CoreSetID returns the ID of some cores of a machine, from hashes of the kernel's boot ID and of the set of cores.
func CoreSetID(kernel, cores uint32) uint64 { return uint64(kernel)<<32 | uint64(cores) }

// KernelOf returns the part of a CoreSetID that all processes of one kernel share, whichever cores they may use.
//
// It reveals containers with addresses of their own on one host. It changes at each boot, and is unknown for a node
// that is down, so it serves for warnings and not for placement.
func KernelOf(coreSetID uint64) uint32 { return uint32(coreSetID >> 32) }
