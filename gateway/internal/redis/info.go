package redis

import (
	"fmt"
	"maps"
	"math"
	runtimemetrics "runtime/metrics"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/kringdb/kring/gateway/internal/redis/command"
	"github.com/kringdb/kring/gateway/internal/redis/resp"
	"github.com/kringdb/kring/gateway/internal/redis/script"
)

// This file has the commands that describe the server. Clients ask them to learn whether they can use it.

func (c *conn) info(call *call) resp.Value {
	uptime := int(time.Since(c.Started).Seconds())
	memory := heapBytes()
	peak := max(memory, c.peakMemory.Load())
	c.peakMemory.Store(peak)
	sections := [][]string{
		{
			"Server", "redis_version:" + script.RedisVersion, "redis_mode:standalone", "arch_bits:64", "server_name:kring",
			"kring_version:" + c.Version, "kring_gateway:" + c.ID, "uptime_in_seconds:" + strconv.Itoa(uptime),
			"uptime_in_days:" + strconv.Itoa(uptime/(24*3600)),
		},
		{
			"Clients", "connected_clients:" + strconv.Itoa(c.connections()), "maxclients:" + strconv.Itoa(c.maxConnections()),
			"blocked_clients:" + strconv.FormatInt(c.waiters.count.Load(), 10),
		},
		slices.Concat([]string{"Memory"}, bytesField("used_memory", memory), bytesField("used_memory_peak", peak),
			[]string{"maxmemory:0", "maxmemory_human:0B", "maxmemory_policy:noeviction"}),
		{"Persistence", "loading:0"},
		{
			"Stats", "total_connections_received:" + strconv.FormatInt(c.lastID.Load(), 10),
			"total_commands_processed:" + strconv.FormatInt(c.commands.Load(), 10),
		},
		{"Replication", "role:master", "connected_slaves:0"},
		{"Cluster", "cluster_enabled:0"},
		{"Keyspace"},
	}
	var text []string
	for _, section := range sections {
		wanted := func(name string) bool {
			name = strings.ToLower(name)
			return name == "all" || name == "default" || name == "everything" || strings.EqualFold(name, section[0])
		}
		if len(call.args) == 1 || slices.ContainsFunc(call.args[1:], wanted) {
			if section[0] == "Keyspace" {
				section = append(section, c.census.lines(call.rights)...)
			}
			text = append(text, "# "+strings.Join(section, "\r\n")+"\r\n")
		}
	}
	return resp.Value{Kind: resp.KindVerbatim, Text: strings.Join(text, "\r\n")}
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

// settings is CONFIG GET. It has the settings of Redis that describe Kring's behaviour.
func (c *conn) settings(call *call) resp.Value {
	if call.word(1) != "get" || len(call.args) < 3 {
		return unknownSubcommand(call.args)
	}
	out := resp.Map()
	for _, setting := range [][2]string{
		{"appendfsync", "always"}, {"appendonly", "yes"}, {"cluster-enabled", "no"}, {"databases", strconv.Itoa(databases)},
		{"maxclients", strconv.Itoa(c.maxConnections())}, {"maxmemory", "0"}, {"maxmemory-policy", "noeviction"},
		{"notify-keyspace-events", ""}, {"proto-max-bulk-len", strconv.FormatInt(c.Limits.MaxValueBytes, 10)}, {"save", ""}, {"timeout", "0"},
	} {
		if slices.ContainsFunc(call.args[2:], func(pattern string) bool { return command.Match(strings.ToLower(pattern), setting[0]) }) {
			out.Items = append(out.Items, resp.Bulk(setting[0]), resp.Bulk(setting[1]))
		}
	}
	return out
}

// wait returns the smallest number of in-sync followers of any partition. They have every acknowledged write, so WAIT
// does not wait.
func (c *conn) wait(call *call) resp.Value {
	for _, arg := range call.args[1:] {
		if _, ok := resp.ParseInt(arg); !ok {
			return errNotInt
		}
	}
	table := c.Client.Table()
	if table == nil || len(table.Partitions) == 0 {
		return answerOf(c.Client.NoTable())
	}
	copies := math.MaxInt
	for i := range table.Partitions {
		copies = min(copies, len(table.Partitions[i].InSync))
	}
	return resp.Int(max(copies-1, 0))
}

// describeCommands is COMMAND.
func (c *conn) describeCommands(call *call) resp.Value {
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(verbs)), func(name string) bool { return verbs[name].name != name })
	switch n := len(call.args); {
	case n == 1 || n == 2 && call.word(1) == "info":
	case n == 2 && call.word(1) == "count":
		return resp.Int(len(names))
	case n == 2 && call.word(1) == "list":
		return resp.Bulks(names)
	case call.word(1) == "info" && n <= len(verbs):
		names = call.args[2:]
	default:
		return unknownSubcommand(call.args)
	}
	out := make([]resp.Value, len(names))
	for i, name := range names {
		if v := verbOf(name); v != nil {
			out[i] = v.describe()
		}
	}
	return resp.Array(out...)
}

func (v *verb) describe() resp.Value {
	flags, none := resp.Value{Kind: resp.KindSet}, resp.Value{Kind: resp.KindSet}
	var first, last, step int
	switch {
	case v.evaluate != nil:
		flags.Items = []resp.Value{resp.Status("noscript"), resp.Status("movablekeys")}
	case v.spec == nil:
	case v.spec.Writes():
		flags.Items = []resp.Value{resp.Status("write")}
	default:
		flags.Items = []resp.Value{resp.Status("readonly")}
	}
	if v.spec != nil && v.spec.Movable {
		flags.Items = append(flags.Items, resp.Status("movablekeys"))
	} else if v.spec != nil {
		first, last, step = v.spec.First, v.spec.Last, v.spec.Step
	}
	// The last four are ACL categories, tips, key specifications and subcommands.
	return resp.Array(resp.Bulk(v.name), resp.Int(v.arity), flags, resp.Int(first), resp.Int(last), resp.Int(step), none, none, none, none)
}
