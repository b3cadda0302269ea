package local

import (
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/kringdb/kring/cmd/internal/config"
	"github.com/kringdb/kring/cmd/internal/service"
)

// Processes runs members of a cluster as processes of a kring binary.
type Processes struct {
	Binary   string
	LogDir   string   // directory for the log of every member, ID.log
	LogLevel string   // empty: info
	Env      []string // added to this process's own, without its KRING_ variables; see resources.SharedMachineEnv
	// AdaptCommand may change a member's command before the member starts. nil changes nothing.
	AdaptCommand func(m Member, c *Command)
}

// Start runs the member's process.
func (p Processes) Start(t *Topology, m Member) (Handle, error) {
	if err := os.MkdirAll(p.LogDir, 0o750); err != nil {
		return nil, err
	}
	args := Args(t, m)
	if p.LogLevel != "" {
		args = append(args, "--log-level", p.LogLevel)
	}
	c := Command{
		Name: m.ID, Binary: p.Binary, Args: args, Log: filepath.Join(p.LogDir, m.ID+".log"),
		Env: append(slices.Clone(p.Env), config.EnvVarName("shutdown-delay")+"=0s"), // there is no load balancer
	}
	if p.AdaptCommand != nil {
		p.AdaptCommand(m, &c)
	}
	return StartProcess(c)
}

// Args returns the command line that runs a member, without the binary.
func Args(t *Topology, m Member) []string {
	args := []string{
		string(m.Role), "--id", m.ID, "--cluster-name", ClusterName,
		"--gossip", m.Gossip, "--join", strings.Join(t.JoinAddresses(), ","),
	}
	add := func(flag, value string) {
		if value != "" {
			args = append(args, flag, value)
		}
	}
	add("--data", m.Data)
	add("--listen", m.Listen)
	add("--raft", m.Raft)
	add("--metrics", m.Metrics)
	add("--http", m.HTTP)
	add("--https", m.HTTPS)
	add("--redis", m.Redis)
	add("--redis-tls", m.RedisTLS)
	if m.Redis != "" || m.RedisTLS != "" {
		args = append(args, "--redis-flush="+strconv.FormatBool(t.RedisFlush))
		if t.RedisKeyOrder {
			add("--redis-order", "key")
		}
	}
	if isNonLoopback(m.HTTP) || isNonLoopback(m.Redis) {
		args = append(args, "--insecure-http") // kring dev has checked the address that the user chose
	}
	add("--identity", t.IdentityFile(m.Role))
	if m.Role == Coordinator {
		add("--bootstrap-coordinators", strconv.Itoa(len(t.MembersWithRole(Coordinator))))
		add("--bootstrap-nodes", strconv.Itoa(len(t.MembersWithRole(Node))))
		add("--partitions", strconv.FormatUint(uint64(t.Partitions), 10))
		add("--replicas", strconv.FormatUint(uint64(t.Replicas), 10))
		add("--min-insync", strconv.FormatUint(uint64(t.MinInSync), 10))
		if t.OutAfter > 0 {
			add("--out-after", t.OutAfter.String())
		}
	}
	return args
}

// isNonLoopback reports whether address is set and is not on loopback.
func isNonLoopback(address string) bool {
	return address != "" && service.CheckAddress(address, false) != nil
}
