package redis

import (
	"strings"
	"time"

	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/gateway/internal/redis/command"
	"github.com/kringdb/kring/gateway/internal/redis/resp"
	"github.com/kringdb/kring/internal/traffic"
)

// Only commands that need the cluster count as the requests of clients. Balancers and libraries send the others, such
// as PING and INFO, to check or to set up a connection.

// observeRequest counts an answered request for the figures about clients.
func (c *conn) observeRequest(answer resp.Value, took time.Duration) {
	code := ""
	if answer.IsError() {
		code = errorCodeOf(answer)
	}
	c.ObserveLatency(took, code == codeUnavailable || code == codeUncertain || code == "OOM")
}

// observeTask counts an answered task as one request. The meter and the audit get each of its commands.
func (c *conn) observeTask(t *task, took time.Duration) {
	if len(t.keyAccesses) == 0 && !t.needsCluster() {
		return
	}
	if took != core.NoLatency {
		took += c.pipeline.admissionWait
	}
	c.observeRequest(t.answer, took)
	for i := range t.steps {
		s, answer := &t.steps[i], t.answer
		if t.isMulti && answer.Kind == resp.KindArray {
			answer = answer.Items[i]
		}
		c.observeTraffic(s.args, s.mayWrite(), answer, s.trafficUses)
	}
}

// observeRefusal counts a command that has not passed its checks.
func (c *conn) observeRefusal(call *call, refusal resp.Value) {
	if call.commandDef != nil && call.flags&flagNeedsCluster != 0 {
		c.observeRequest(refusal, core.NoLatency)
	} else if call.commandDef != nil {
		return
	}
	c.observeTraffic(call.args, call.commandDef != nil && call.spec != nil && call.spec.Writes(), refusal, func() []traffic.KeyAccess { return nil })
}

// observeLocal counts a command that is no task, and audits it. Only FLUSHDB and FLUSHALL of them write keys.
func (c *conn) observeLocal(call *call, answer resp.Value, took time.Duration) {
	if call.flags&flagNeedsCluster == 0 {
		return
	}
	if call.flags&flagWholeDatabase == 0 { // WAIT and SUBSCRIBE take as long as their callers wish
		took = core.NoLatency
	}
	c.observeRequest(answer, took)
	flushes := strings.HasPrefix(call.name, "flush")
	c.observeTraffic(call.args, flushes, answer, func() []traffic.KeyAccess {
		if !flushes || errorCodeOf(answer) == "NOPERM" {
			return nil
		}
		u := traffic.KeyAccess{Prefix: true, Writes: true, Operation: call.name}
		if call.name == "flushdb" {
			u.Key = []byte(c.db)
		}
		return []traffic.KeyAccess{u}
	})
}

func (c *conn) observeTraffic(args []string, writes bool, answer resp.Value, uses func() []traffic.KeyAccess) {
	bytes := textBytes(&answer)
	for _, arg := range args {
		bytes += len(arg)
	}
	c.Traffic.Observe(writes, bytes, func() traffic.Request {
		r := traffic.Request{Token: c.TokenName(c.caller.Secret()), Address: c.remoteAddress, Accesses: uses(), Outcome: "ok"}
		switch {
		case answer.IsError():
			r.Outcome = strings.ToLower(errorCodeOf(answer))
		case answer.Kind == resp.KindNull || answer.Kind == resp.KindNullArray:
			r.Outcome = "nil"
		}
		return r
	})
}

func textBytes(v *resp.Value) int {
	bytes := len(v.Text)
	for i := range v.Items {
		bytes += textBytes(&v.Items[i])
	}
	return bytes
}

// scriptWrite is a command of a script that may have changed an audited key.
type scriptWrite struct{ command, key string }

// recordAuditedWrites remembers the audited keys of a command that a script has run. They need not be among the declared ones.
func (h *scriptHost) recordAuditedWrites(name string, uses []keyAccess) {
	for _, u := range uses {
		if u.access&command.Writes != 0 && h.at.Traffic.Audit.Covers(u.key) {
			if h.step.scriptWrites == nil {
				h.step.scriptWrites = map[scriptWrite]bool{}
			}
			h.step.scriptWrites[scriptWrite{name, u.key}] = true
		}
	}
}

// trafficUses returns what the step has done with keys.
func (s *step) trafficUses() []traffic.KeyAccess {
	out := make([]traffic.KeyAccess, 0, len(s.keyAccesses)+len(s.scriptWrites))
	for _, u := range s.keyAccesses {
		if s.script != nil { // a declared key may stay unchanged
			out = append(out, traffic.KeyAccess{Key: resp.Bytes(u.key), Writes: s.mayWrite()})
		} else {
			out = append(out, traffic.KeyAccess{Key: resp.Bytes(u.key), Writes: u.access&command.Writes != 0, Operation: s.name})
		}
	}
	for w := range s.scriptWrites {
		out = append(out, traffic.KeyAccess{Key: resp.Bytes(w.key), Writes: true, Operation: s.name + " " + w.command, Uncounted: true})
	}
	return out
}
