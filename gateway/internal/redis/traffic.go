package redis

import (
	"strings"

	"github.com/kringdb/kring/gateway/internal/redis/command"
	"github.com/kringdb/kring/gateway/internal/redis/resp"
	"github.com/kringdb/kring/internal/traffic"
)

// observeTask counts each command of an answered task, and audits it.
func (c *conn) observeTask(t *task) {
	for i := range t.steps {
		s, answer := &t.steps[i], t.answer
		if t.multi && answer.Kind == resp.KindArray {
			answer = answer.Items[i]
		}
		c.observe(s.args, s.writes(), answer, s.traffic)
	}
}

// observeRefusal counts a command that has not passed its checks.
func (c *conn) observeRefusal(call *call, refusal resp.Value) {
	c.observe(call.args, call.verb != nil && call.spec != nil && call.spec.Writes(), refusal, func() []traffic.Use { return nil })
}

// observeLocal counts a command that is no task, and audits it. Only FLUSHDB and FLUSHALL of them write keys.
func (c *conn) observeLocal(call *call, answer resp.Value) {
	flushes := strings.HasPrefix(call.name, "flush")
	c.observe(call.args, flushes, answer, func() []traffic.Use {
		if !flushes || codeOf(answer) == "NOPERM" {
			return nil
		}
		u := traffic.Use{Prefix: true, Writes: true, Operation: call.name}
		if call.name == "flushdb" {
			u.Key = []byte(c.db)
		}
		return []traffic.Use{u}
	})
}

func (c *conn) observe(args []string, writes bool, answer resp.Value, uses func() []traffic.Use) {
	bytes := textBytes(&answer)
	for _, arg := range args {
		bytes += len(arg)
	}
	c.Traffic.Observe(writes, bytes, func() traffic.Request {
		r := traffic.Request{Token: c.TokenName(c.caller.Secret()), Address: c.address, Uses: uses(), Outcome: "ok"}
		switch {
		case answer.Failed():
			r.Outcome = strings.ToLower(codeOf(answer))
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

// noteWrites remembers the audited keys of a command that a script has run. They need not be among the declared ones.
func (h *scriptHost) noteWrites(name string, uses []use) {
	for _, u := range uses {
		if u.access&command.Writes != 0 && h.at.Traffic.Audit.Covers(u.key) {
			if h.step.wrote == nil {
				h.step.wrote = map[scriptWrite]bool{}
			}
			h.step.wrote[scriptWrite{name, u.key}] = true
		}
	}
}

// traffic returns what the step has done with keys.
func (s *step) traffic() []traffic.Use {
	out := make([]traffic.Use, 0, len(s.uses)+len(s.wrote))
	for _, u := range s.uses {
		if s.script != nil { // a declared key may stay unchanged
			out = append(out, traffic.Use{Key: resp.Bytes(u.key), Writes: s.writes()})
		} else {
			out = append(out, traffic.Use{Key: resp.Bytes(u.key), Writes: u.access&command.Writes != 0, Operation: s.name})
		}
	}
	for w := range s.wrote {
		out = append(out, traffic.Use{Key: resp.Bytes(w.key), Writes: true, Operation: s.name + " " + w.command, Uncounted: true})
	}
	return out
}
