//go:build sim

package sim

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/kringdb/kring/cmd/internal/identity"
	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/gateway/api"
)

// TestRetriedBatches repeats random batches with an Idempotency-Key through faults and limits, until no line is
// retryable. The answers and the keys must then be those of one run in order.
func TestRetriedBatches(t *testing.T) { search(t, "sim-batches", 1, (*world).retryBatches) }

func (w *world) retryBatches() {
	w.secure()
	c := w.newCluster("", shape{
		Coordinators: 1, Nodes: 3, Gateways: 2, Partitions: 8, Replicas: 3, MinInSync: 2, GatewayMemory: 16 << 20,
	})
	w.network.SetLatency(2 * time.Millisecond)
	faults := batchFaults(c)
	limits, firstLimit := slices.Sorted(maps.Keys(batchLimits)), w.random.IntN(len(batchLimits))
	for round, name := range slices.Sorted(maps.Keys(faults)) {
		limit := limits[(firstLimit+round)%len(limits)]
		w.say("fault: %s; limit: %s", name, limit)
		w.outcome.Counts["fault "+name]++
		b := c.randomBatch(fmt.Sprint("batch", round, "/"))
		batchLimits[limit](b)
		gateway := pick(w, c.of(identity.Gateway)...)
		healed := w.beside(func() {
			w.sleep(w.between(20*time.Millisecond, 200*time.Millisecond))
			faults[name](gateway)
		})
		answers := b.send(gateway, pick(w, "300ms", "2s", "30s"))
		if name == "stop-gateway" && b.attemptTimeout == 0 {
			last := len(answers) - 1
			told := len(answers) == len(b.lines) || last >= 0 && strings.Contains(answers[last].Error, "had no effect")
			w.check(truth, told, "a stopping gateway has answered %d lines, and not named the rest", len(answers))
		}
		finished := func() error {
			retryable := slices.ContainsFunc(answers, func(a api.BatchAnswer) bool { return a.Retryable })
			if retryable || len(answers) < len(b.lines) {
				answers = b.send(pick(w, c.of(identity.Gateway)...), "1s")
				return fmt.Errorf("%d answers", len(answers))
			}
			return nil
		}
		c.await("no line is retryable", finished)
		healed()
		c.await("the cluster is whole", c.notWhole)
		b.checkResult(answers)
		answers = nil // the client may have lost even a complete answer
		c.await("no line is retryable", finished)
		b.checkResult(answers)
	}
}

// batchLimits are limits that one attempt of a batch exceeds.
var batchLimits = map[string]func(*modelBatch){
	"none": func(*modelBatch) {},
	"rate": func(b *modelBatch) { b.limitRate(pick(b.world, 20, 100)) },
	// The client, or a proxy, gives up long before the rate has allowed all lines.
	"rate and time": func(b *modelBatch) { b.limitRate(50); b.attemptTimeout = 3 * time.Second },
	// The lines take several times the gateway's memory for bodies, and the answers of gets much of that for answers.
	"memory": func(b *modelBatch) {
		meta := `,"meta":{"note":"` + strings.Repeat("m", 8000) + `"}` + strings.Repeat(" ", 80_000) + "}"
		for i, line := range b.lines {
			if strings.Contains(line, `"op":"put"`) {
				b.lines[i] = strings.TrimSuffix(line, "}") + meta
			}
		}
	},
}

func (b *modelBatch) limitRate(rate int) {
	created := b.kring("token", "create", strings.TrimSuffix(b.prefix, "/"), "--write", b.prefix, "--rate",
		fmt.Sprint(rate))
	must(created.err())
	b.token = regexp.MustCompile(`kring_\S+`).FindString(created.output)
}

// batchFaults returns faults that return once they are healed. Each gets the gateway of the first attempt.
func batchFaults(c *cluster) map[string]func(gateway *server) {
	lasts := func() { c.sleep(c.between(500*time.Millisecond, 4*time.Second)) }
	cutFromNodes := func(gateway *server, requests bool) (heal func()) {
		var heals []func()
		for _, n := range c.of(identity.Node) {
			if requests {
				heals = append(heals, c.network.Cut(gateway.ip, n.ip))
			}
			heals = append(heals, c.network.Cut(n.ip, gateway.ip))
		}
		return func() {
			for _, heal := range heals {
				heal()
			}
		}
	}
	return map[string]func(*server){
		"kill-gateway": func(g *server) { g.kill(); g.start() },
		"stop-gateway": func(g *server) { heal := cutFromNodes(g, true); g.stop(); heal(); g.start() },
		"reset":        func(g *server) { c.network.Reset(g.ip) },
		// The first attempt continues beside the retries, and its writes arrive late.
		"cut-gateway":  func(g *server) { defer cutFromNodes(g, true)(); c.network.Reset(c.desk.machine.ip); lasts() },
		"lose-answers": func(g *server) { defer cutFromNodes(g, false)(); lasts() },
		"power-cut": func(*server) {
			n := pick(c.world, c.of(identity.Node)...)
			powerOn := n.cutPower()
			lasts()
			powerOn()
			n.start()
		},
		"outage": func(*server) {
			lost := c.of(identity.Node)[1:]
			for _, n := range lost {
				n.kill()
			}
			lasts()
			for _, n := range lost {
				n.start()
			}
		},
	}
}

// modelBatch is a batch, with the result of one run in order.
type modelBatch struct {
	*cluster
	prefix string
	lines  []string
	codes  []string // the error of each write; empty: none
	values map[string]string

	token          string
	attemptTimeout time.Duration // 0: none
}

const anyCode = "*" // a retry reads again

func (c *cluster) randomBatch(prefix string) *modelBatch {
	b := &modelBatch{cluster: c, prefix: prefix, values: map[string]string{}, token: c.firstToken()}
	for i := range 300 {
		// A key is used only in a part of the batch, so that no later put hides a wrong value.
		key := fmt.Sprint(prefix, i/30, "/", c.random.IntN(3))
		op := pick(c.world, "put", "put", "put", "delete", "delete", "incr", "incr", "touch", "get")
		line := map[string]any{"op": op, "key": key}
		old, exists := b.values[key]
		number, notANumber := strconv.Atoi(old)
		condition := pick(c.world, "", "", "if_absent", "if_exists")
		switch op {
		case "put":
			line["value"] = pick(c.world, fmt.Sprint(100*i), fmt.Sprint("text", i))
		case "touch":
			line["ttl"] = "1h"
		}
		if op != "get" && condition != "" {
			line[condition] = true
		}
		code := ""
		switch {
		case op == "get":
			code = anyCode
		case op == "touch" && !exists:
			code = "not_found"
		case condition == "if_absent" && exists, condition == "if_exists" && !exists:
			code = "precondition_failed"
		case op == "incr" && exists && notANumber != nil:
			code = "not_a_number"
		case op == "incr":
			b.values[key] = strconv.Itoa(number + 1)
		case op == "put":
			b.values[key] = fmt.Sprint(line["value"])
		case op == "delete":
			delete(b.values, key)
		}
		b.lines, b.codes = append(b.lines, string(need(json.Marshal(line)))), append(b.codes, code)
	}
	return b
}

// send returns the answers that arrive.
func (b *modelBatch) send(gateway *server, timeout string) (answers []api.BatchAnswer) {
	client := need(rest.NewWithOptions([]string{"http://" + gateway.address(httpPort)}, rest.Options{}))
	defer client.Close()
	b.outside(func() {
		ctx, cancel := context.WithTimeout(context.Background(), cmp.Or(b.attemptTimeout, time.Hour))
		defer cancel()
		response, err := client.Do(ctx, rest.Request{
			Method: http.MethodPost, Path: api.BatchPath, Query: url.Values{"timeout": {timeout}},
			Header: http.Header{"Idempotency-Key": {b.prefix}, "Authorization": {"Bearer " + b.token}},
			Body:   []byte(strings.Join(b.lines, "\n")),
		})
		if err != nil {
			return
		}
		defer response.Body.Close()
		for decoder := json.NewDecoder(response.Body); ; {
			var a api.BatchAnswer
			if decoder.Decode(&a) != nil {
				return
			}
			answers = append(answers, a)
		}
	})
	return answers
}

func (b *modelBatch) checkResult(answers []api.BatchAnswer) {
	values := need(b.export(b.prefix))
	b.check(safety, maps.Equal(values, b.values), "the keys are %v, and one run gives %v", values, b.values)
	b.check(safety, len(answers) == len(b.lines), "%d lines have %d answers", len(b.lines), len(answers))
	for i, a := range answers {
		b.check(safety, b.codes[i] == a.Code || b.codes[i] == anyCode,
			"line %d, %s, has the code %q and not %q: %s", i+1, b.lines[i], a.Code, b.codes[i], a.Error)
	}
}
