package redis

import (
	"fmt"
	"maps"
	"math"
	"net"
	runtimemetrics "runtime/metrics"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/kringdb/kring/gateway/internal/redis/layout"
	"github.com/kringdb/kring/gateway/internal/redis/pubsub"
	"github.com/kringdb/kring/gateway/internal/redis/resp"
	"github.com/kringdb/kring/gateway/internal/redis/script"
	"github.com/kringdb/kring/internal/glob"
	"github.com/kringdb/kring/internal/role"
)

// This file has the commands that describe the server. Clients ask them to learn whether they can use it.

// infoSection is a part of INFO.
type infoSection struct {
	name            string
	lines           func(*conn, *call) []string
	hiddenByDefault bool // only INFO ALL and its own name show it
}

var infoSections = []infoSection{
	{name: "Server", lines: (*conn).serverInfo},
	{name: "Clients", lines: (*conn).clientsInfo},
	{name: "Memory", lines: (*conn).memoryInfo},
	{name: "Persistence", lines: fixedLines("loading:0")},
	{name: "Stats", lines: (*conn).statsInfo},
	{name: "Replication", lines: (*conn).replicationInfo},
	{name: "CPU", lines: (*conn).cpuInfo},
	{name: "Commandstats", lines: func(c *conn, _ *call) []string { return c.stats.commandLines() }, hiddenByDefault: true},
	{name: "Cluster", lines: fixedLines("cluster_enabled:0")},
	{name: "Keyspace", lines: func(c *conn, call *call) []string { return c.keyspaceStats.keyspaceLines(call.rights) }},
}

func fixedLines(lines ...string) func(*conn, *call) []string {
	return func(*conn, *call) []string { return lines }
}

func infoField(name string, value any) string { return fmt.Sprint(name, ":", value) }

func (c *conn) info(call *call) resp.Value {
	names := call.args[1:]
	if len(names) == 0 {
		names = []string{"default"}
	}
	var text []string
	for _, s := range infoSections {
		if slices.ContainsFunc(names, func(name string) bool {
			name = strings.ToLower(name)
			return name == "all" || name == "everything" || name == "default" && !s.hiddenByDefault || strings.EqualFold(name, s.name)
		}) {
			text = append(text, strings.Join(slices.Concat([]string{"# " + s.name}, s.lines(c, call)), "\r\n")+"\r\n")
		}
	}
	return resp.Value{Kind: resp.KindVerbatim, Text: strings.Join(text, "\r\n")}
}

func (c *conn) serverInfo(*call) []string {
	uptime := int(time.Since(c.Started).Seconds())
	return append([]string{
		infoField("redis_version", script.RedisVersion), "redis_mode:standalone", "arch_bits:64", "server_name:kring",
		infoField("kring_version", c.Version), infoField("kring_gateway", c.ID), infoField("uptime_in_seconds", uptime), infoField("uptime_in_days", uptime/(24*3600)),
	}, c.gatewayInfo()...)
}

// gatewayInfo has what /readyz tells balancers, and where this gateway serves the state of its cluster.
func (c *conn) gatewayInfo() []string {
	state := "ready"
	if c.Stopping() {
		state = "stopping"
	} else if c.Ready() != nil {
		state = "not_ready"
	}
	fields := []string{infoField("kring_state", state)}
	if _, port, err := net.SplitHostPort(c.HTTPAddress); err == nil {
		fields = append(fields, infoField("kring_http_port", port))
	}
	if t := c.Client.Table(); t != nil {
		fields = append(fields, infoField("kring_cluster_id", t.Settings.ClusterID))
	}
	return fields
}

// replicationInfo has the role by which balancers find the server that takes writes. A server that answers READONLY is a replica in Redis.
func (c *conn) replicationInfo(*call) []string {
	if !c.acceptsWrites() {
		return []string{"role:slave", "slave_read_only:1", "connected_slaves:0"}
	}
	return []string{"role:master", "connected_slaves:0"}
}

// acceptsWrites is false also while the gateway has no partition map, because that may show a standby.
func (c *conn) acceptsWrites() bool {
	return role.CheckWritable(c.Client.Table(), c.Client.Fence()) == nil
}

func (c *conn) clientsInfo(*call) []string {
	return []string{
		infoField("connected_clients", c.connCount()), infoField("maxclients", c.maxConnections()), infoField("blocked_clients", c.waiters.Len()),
	}
}

func (c *conn) memoryInfo(*call) []string {
	memory := heapBytes()
	peak := max(memory, c.peakMemory.Load())
	c.peakMemory.Store(peak)
	return slices.Concat(bytesField("used_memory", memory), bytesField("used_memory_peak", peak),
		[]string{"maxmemory:0", "maxmemory_human:0B", "maxmemory_policy:noeviction"})
}

func (c *conn) statsInfo(*call) []string {
	s := c.stats
	topics := c.broker.Stats()
	return []string{
		infoField("total_connections_received", c.lastConnID.Load()), infoField("total_commands_processed", s.totalCalls()),
		infoField("total_net_input_bytes", s.bytesReceived.Load()), infoField("total_net_output_bytes", s.bytesSent.Load()),
		infoField("rejected_connections", s.refusedConns.Load()), infoField("expired_keys", c.keyspaceStats.expiredKeys()), "evicted_keys:0",
		infoField("keyspace_hits", s.lookups.hits.Load()), infoField("keyspace_misses", s.lookups.misses.Load()),
		infoField("pubsub_channels", topics.Channels), infoField("pubsub_patterns", topics.Patterns), infoField("total_error_replies", s.errors.Load()),
	}
}

func (c *conn) cpuInfo(*call) []string {
	var usage syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
		c.Log.Warn("Redis's INFO lacks the gateway's CPU time", "error", err)
		return nil
	}
	return []string{
		fmt.Sprintf("used_cpu_sys:%f", time.Duration(usage.Stime.Nano()).Seconds()),
		fmt.Sprintf("used_cpu_user:%f", time.Duration(usage.Utime.Nano()).Seconds()),
	}
}

func bytesField(name string, bytes uint64) []string {
	return []string{fmt.Sprintf("%s:%d", name, bytes), fmt.Sprintf("%s_human:%.2fM", name, float64(bytes)/(1<<20))}
}

// heapBytes returns the memory of the gateway's objects.
func heapBytes() uint64 {
	sample := []runtimemetrics.Sample{{Name: "/memory/classes/heap/objects:bytes"}}
	runtimemetrics.Read(sample)
	return sample[0].Value.Uint64()
}

// configCommand is CONFIG. It has the settings of Redis that describe Kring's behaviour. Only that of notifications can change.
func (c *conn) configCommand(call *call) resp.Value {
	switch word, n := call.lowerArg(1), len(call.args); {
	case word == "set" && n == 4 && call.lowerArg(2) == pubsub.NotifySettingName:
		return c.setKeyspaceEvents(call, call.args[3])
	case word != "get" || n < 3:
		return unknownSubcommand(call.args)
	}
	wanted := func(name string) bool {
		return slices.ContainsFunc(call.args[2:], func(pattern string) bool { return glob.Match(strings.ToLower(pattern), name) })
	}
	var selected pubsub.NotifyFlags
	if wanted(pubsub.NotifySettingName) {
		ctx, cancel := c.commandContext()
		defer cancel()
		var err error
		if selected, err = c.broker.ReadSetting(ctx); err != nil {
			return errorAnswer(asReadError(err))
		}
	}
	out := resp.Map()
	for _, setting := range [][2]string{
		{"appendfsync", "always"}, {"appendonly", "yes"}, {"cluster-enabled", "no"}, {"databases", strconv.Itoa(layout.DatabaseCount)},
		{"maxclients", strconv.Itoa(c.maxConnections())}, {"maxmemory", "0"}, {"maxmemory-policy", "noeviction"},
		{pubsub.NotifySettingName, string(selected)}, {"proto-max-bulk-len", strconv.FormatInt(c.Limits.MaxValueBytes, 10)}, {"save", ""}, {"timeout", "0"},
	} {
		if wanted(setting[0]) {
			out.Items = append(out.Items, resp.Bulk(setting[0]), resp.Bulk(setting[1]))
		}
	}
	return out
}

// waitCommand returns the smallest number of in-sync followers of any partition. They have every acknowledged write, so WAIT
// does not wait.
func (c *conn) waitCommand(call *call) resp.Value {
	for _, arg := range call.args[1:] {
		if _, ok := resp.ParseInt(arg); !ok {
			return errNotInt
		}
	}
	table := c.Client.Table()
	if table == nil || len(table.Partitions) == 0 {
		return errorAnswer(c.Client.NoTableError())
	}
	copies := math.MaxInt
	for i := range table.Partitions {
		copies = min(copies, len(table.Partitions[i].InSync))
	}
	return resp.Int(max(copies-1, 0))
}

// describeCommands is COMMAND.
func (c *conn) describeCommands(call *call) resp.Value {
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(commandTable)), func(name string) bool { return commandTable[name].name != name })
	switch n := len(call.args); {
	case n == 1 || n == 2 && call.lowerArg(1) == "info":
	case n == 2 && call.lowerArg(1) == "count":
		return resp.Int(len(names))
	case n == 2 && call.lowerArg(1) == "list":
		return resp.Bulks(names)
	case call.lowerArg(1) == "info" && n <= len(commandTable):
		names = call.args[2:]
	default:
		return unknownSubcommand(call.args)
	}
	out := make([]resp.Value, len(names))
	for i, name := range names {
		if v := lookupCommand(name); v != nil {
			out[i] = v.describe()
		}
	}
	return resp.Array(out...)
}

func (d *commandDef) describe() resp.Value {
	flags, none := resp.Value{Kind: resp.KindSet}, resp.Value{Kind: resp.KindSet}
	var first, last, step int
	switch {
	case d.evalForm != nil:
		flags.Items = []resp.Value{resp.Status("noscript"), resp.Status("movablekeys")}
	case d.spec == nil:
	case d.spec.Writes():
		flags.Items = []resp.Value{resp.Status("write")}
	default:
		flags.Items = []resp.Value{resp.Status("readonly")}
	}
	if d.spec != nil && d.spec.MovableKeys {
		flags.Items = append(flags.Items, resp.Status("movablekeys"))
	} else if d.spec != nil {
		first, last, step = d.spec.FirstKey, d.spec.LastKey, d.spec.KeyStep
	}
	// The last four are ACL categories, tips, key specifications and subcommands.
	return resp.Array(resp.Bulk(d.name), resp.Int(d.arity), flags, resp.Int(first), resp.Int(last), resp.Int(step), none, none, none, none)
}
