package redis

import (
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/kringdb/kring/gateway/internal/redis/resp"
)

// stats has the counters of INFO. They count what this gateway has served since its start.
type stats struct {
	commands                 map[*commandDef]*commandStats // has all commands, and never changes
	lookups                  struct{ hits, misses atomic.Int64 }
	bytesReceived, bytesSent atomic.Int64 // exclude the overhead of TLS
	errors, refusedConns     atomic.Int64 // error answers, and connections above the limit
}

// commandStats counts the commands that clients send, and not those of scripts.
type commandStats struct {
	calls, failed atomic.Int64
	rejected      atomic.Int64 // commands that failed the general checks; they do not count as calls
	micros        atomic.Int64 // the time of a MULTI counts for EXEC
}

func newStats() *stats {
	s := &stats{commands: map[*commandDef]*commandStats{}}
	for _, v := range commandTable {
		s.commands[v] = &commandStats{}
	}
	return s
}

// recordCall counts a command after the general checks. v is nil for an unknown command.
func (s *stats) recordCall(v *commandDef, refusal resp.Value) {
	switch {
	case v == nil:
	case refusal.IsError():
		s.commands[v].rejected.Add(1)
	default:
		s.commands[v].calls.Add(1)
	}
}

// recordAnswer counts the answer of a call, which has waited so long for the cluster. v is nil if the answer belongs to no call.
func (s *stats) recordAnswer(v *commandDef, answer resp.Value, took time.Duration) {
	if c := s.commands[v]; c != nil {
		c.micros.Add(max(took, 0).Microseconds())
		if answer.IsError() {
			c.failed.Add(1)
		}
	}
}

func (s *stats) totalCalls() (total int64) {
	for _, c := range s.commands {
		total += c.calls.Load()
	}
	return total
}

// commandLines returns the section Commandstats.
func (s *stats) commandLines() (lines []string) {
	for v, c := range s.commands {
		if calls, rejected, micros := c.calls.Load(), c.rejected.Load(), c.micros.Load(); calls+rejected > 0 {
			lines = append(lines, fmt.Sprintf("cmdstat_%s:calls=%d,usec=%d,usec_per_call=%.2f,rejected_calls=%d,failed_calls=%d",
				v.name, calls, micros, float64(micros)/float64(max(calls, 1)), rejected, c.failed.Load()))
		}
	}
	slices.Sort(lines)
	return lines
}

// countLookups counts the keys that a command is about to read. The attempt adds them to the stats after its commit, so a
// conflict counts nothing twice.
func (at *attempt) countLookups(o *operation) {
	for _, u := range o.keyAccesses {
		switch {
		case !o.spec.IsLookup(u.access):
		case at.keyStates[u.key].entry == nil:
			at.misses++
		default:
			at.hits++
		}
	}
}
