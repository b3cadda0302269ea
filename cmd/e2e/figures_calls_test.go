package e2e

import (
	"context"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/kringdb/kring/bench"
	"github.com/kringdb/kring/cmd/internal/local"
	"github.com/kringdb/kring/internal/sheet"
	"github.com/kringdb/kring/ring/client"
)

// timedCall is a call through REST and through the Go client. In its texts, @ stands for the key and $ for the value.
type timedCall struct {
	name                string
	isBaseline          bool // the calls up to the next baseline are compared with it
	method, query, body string
	ops                 func(key, value []byte) []client.Op
}

// timedCalls returns the calls in an order in which each finds the key that it needs.
func timedCalls() []timedCall {
	at := time.Now().Add(time.Hour).UTC()
	one := func(kind client.OpKind, options ...client.Option) func(_, _ []byte) []client.Op {
		return func(key, value []byte) []client.Op {
			return []client.Op{{Kind: kind, Key: key, Value: value, Options: options}}
		}
	}
	two := func(kind client.OpKind) func(_, _ []byte) []client.Op {
		return func(key, value []byte) []client.Op {
			counter := client.Op{Kind: kind, Key: fmt.Appendf(nil, "%sn", key), Value: []byte("1"), Delta: 1}
			return []client.Op{{Key: key, Value: value}, counter}
		}
	}
	const record = `{"key":"@","value":"$"}` + "\n"
	return []timedCall{
		{"`PUT`", true, http.MethodPut, "ttl=1h", "$", one(client.OpPut, client.TTL(time.Hour))},
		{
			"`PUT` with `expires`", false, http.MethodPut, "expires=" + at.Format(time.RFC3339), "$",
			one(client.OpPut, client.ExpiresAt(at)),
		},
		{"read that renews", false, http.MethodPatch, "ttl=1h&return_value=true", "", one(client.OpGetAndTouch)},
		{"delete that returns", false, http.MethodDelete, "return_value=true", "", one(client.OpGetAndDelete)},
		{"transaction", true, http.MethodPost, "atomic=true", record + `{"key":"@n","value":"1"}`, two(client.OpPut)},
		{
			"with an increment", false, http.MethodPost, "atomic=true", record + `{"op":"incr","key":"@n"}`,
			two(client.OpIncr),
		},
	}
}

// send makes the call. An empty idempotency key is none.
func (c *timedCall) send(ctx context.Context, target *bench.REST, key, value []byte, idempotencyKey string) error {
	r := bench.Request{Method: c.method, Key: key, Query: c.query, Body: value}
	if c.body != "$" {
		r.Body = []byte(strings.ReplaceAll(strings.ReplaceAll(c.body, "@", string(key)), "$", string(value)))
	}
	if c.method == http.MethodPost {
		r.Path = "/v1/batch"
	}
	if idempotencyKey != "" {
		r.Header = [][2]string{{"Idempotency-Key", idempotencyKey}}
	}
	_, err := target.Send(ctx, r)
	return err
}

func (c *timedCall) call(ctx context.Context, cl *client.Client, key, value []byte, idempotencyKey string) (err error) {
	ops := c.ops(key, value)
	options := ops[0].Options
	if idempotencyKey != "" {
		options = append([]client.Option{client.Once(idempotencyKey)}, options...)
	}
	switch {
	case len(ops) > 1:
		_, err = cl.Atomic(ctx, ops, options...)
	case ops[0].Kind == client.OpGetAndTouch:
		_, err = cl.GetAndTouch(ctx, key, time.Hour, options...)
	case ops[0].Kind == client.OpGetAndDelete:
		_, err = cl.GetAndDelete(ctx, key, options...)
	default:
		_, err = cl.Put(ctx, key, value, options...)
	}
	return err
}

// timeCalls returns the seconds that 64 callers need for some calls.
func timeCalls(t *testing.T, count int, call func(ctx context.Context, i int64) error) float64 {
	group, ctx := errgroup.WithContext(t.Context())
	var next atomic.Int64
	began := time.Now()
	for range 64 {
		group.Go(func() (err error) {
			for i := next.Add(1); i <= int64(count) && err == nil; i = next.Add(1) {
				err = call(ctx, i)
			}
			return err
		})
	}
	require.NoError(t, group.Wait())
	return time.Since(began).Seconds()
}

// figureCalls times the writes that read first, or name a time of expiry, against a PUT or a plain transaction.
func figureCalls(t *testing.T) {
	rounds := setting(t, "KRING_FIGURES_TIMES", 5, strconv.Atoi)
	count := setting(t, "KRING_FIGURES_KEYS", 8000, strconv.Atoi)
	f := startProcesses(t, local.TopologySpec{Coordinators: 1, Nodes: 3, Gateways: 1})
	target, err := bench.NewREST(bench.RESTConfig{Addresses: f.bases})
	require.NoError(t, err)
	defer target.Close()
	cl, err := client.Open(t.Context(), client.Config{Seeds: client.StaticSeeds(f.bases...), Timeout: callWithin})
	require.NoError(t, err)
	defer cl.Close()
	out := sheet.New("calls", "client", "value, bytes", "idempotency key", "call", "calls/s", "cost", "goal", "met")
	out.Note(t, fmt.Sprintf("64 callers, medians of %d rounds. The cost is relative to the `PUT` or the transaction "+
		"above it. The keys of a transaction share a hash tag.", rounds))
	calls, serial := timedCalls(), 0
	for _, size := range []int{128, 16 << 10} {
		value := bench.AppendValue(nil, []byte("k"), 1, size)
		for i := range value {
			value[i] = 'a' + value[i]%26 // needs no escape in JSON
		}
		for _, variant := range [][2]string{{"REST", "no"}, {"REST", "yes"}, {"Go", "no"}, {"Go", "yes"}} {
			keys := count / (1 + size/8192)
			rates, costs := make([][]float64, len(calls)), make([][]float64, len(calls))
			for round := range rounds {
				var baseline float64
				for n, c := range calls {
					serial++
					seconds := timeCalls(t, keys, func(ctx context.Context, i int64) error {
						key, idempotencyKey := fmt.Appendf(nil, "{%d/%d}%d", size, i, round%2), ""
						if variant[1] == "yes" {
							idempotencyKey = strconv.Itoa(serial)
						}
						if variant[0] == "REST" {
							return c.send(ctx, target, key, value, idempotencyKey)
						}
						return c.call(ctx, cl, key, value, idempotencyKey)
					})
					if c.isBaseline {
						baseline = seconds
					}
					rates[n], costs[n] = append(rates[n], float64(keys)/seconds), append(costs[n], seconds/baseline)
				}
			}
			for n, c := range calls {
				cost, goal, reached := sheet.Median(t, costs[n]), "-", "-"
				if !c.isBaseline {
					goal, reached = "≤ 1.5", met(t, cost <= 1.5)
				}
				out.Row(t, variant[0], strconv.Itoa(size), variant[1], c.name,
					fmt.Sprintf("%.0f", sheet.Median(t, rates[n])), fmt.Sprintf("%.2f", cost), goal, reached)
			}
		}
	}
}
