package e2e

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/bench/faults"
	"github.com/kringdb/kring/cmd/internal/local"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	"github.com/kringdb/kring/proto/kverr"
)

// flawedStore breaks a correct store in one way.
type flawedStore struct {
	faults.Store
	flaw   string
	writes atomic.Int64
	cache  sync.Map // the first answer for each key
}

func (s *flawedStore) Put(ctx context.Context, key string, value []byte, o faults.PutOptions) (faults.Answer, error) {
	a, err := s.Store.Put(ctx, key, value, o)
	if err != nil || s.writes.Add(1)%3 != 0 {
		return a, err
	}
	switch s.flaw {
	case "loses writes":
		_, err = s.Delete(ctx, key)
	case "changes values":
		return s.Store.Put(ctx, key, value[1:], faults.PutOptions{})
	case "applies refused writes":
		err = kverr.New(kverr.Unavailable, s.flaw)
	case "loses answers":
		err = kverr.New(kverr.OutcomeUnknown, s.flaw)
	case "has internal errors":
		err = kverr.New(kverr.Internal, s.flaw)
	}
	return a, err
}

func (s *flawedStore) Get(ctx context.Context, key string) (faults.Answer, error) {
	a, err := s.Store.Get(ctx, key)
	if err == nil && s.flaw == "has stale reads" {
		first, _ := s.cache.LoadOrStore(key, a)
		a = first.(faults.Answer)
	}
	return a, err
}

func (s *flawedStore) Increment(ctx context.Context, key string, delta int64) (faults.Answer, error) {
	if s.flaw == "counts twice" {
		delta *= 2
	}
	return s.Store.Increment(ctx, key, delta)
}

// requireFinding requires an error that matches want. If that is empty, it requires no error.
func requireFinding(t *testing.T, want string, err error) {
	t.Helper()
	if want == "" {
		require.NoError(t, err)
	} else {
		require.Regexp(t, want, err)
	}
}

func TestRESTLoadFindsFlaws(t *testing.T) {
	slowtest.Mark(t)
	t.Parallel()
	f := startProcesses(t, local.TopologySpec{Coordinators: 1, Nodes: 1, Gateways: 1, Partitions: 4})
	for flaw, want := range map[string]string{
		"is correct":             "",
		"loses answers":          "",
		"loses writes":           ", missing",
		"changes values":         "not those written",
		"applies refused writes": "refused, and yet there",
		"has internal errors":    "no fault explains",
		"has stale reads":        "registers are linearizable",
		"counts twice":           "a counter is the sum",
	} {
		t.Run(flaw, func(t *testing.T) {
			l := startLoad(t, &flawedStore{Store: f.store, flaw: flaw}, busyMix)
			l.progress(t, "more writes")
			requireFinding(t, want, l.check(t.Context()))
		})
	}
}

// flawedRedis is a hook of go-redis that sees each successful command. It may change the answer.
type flawedRedis func(cmd redis.Cmder) error

func (flawedRedis) DialHook(next redis.DialHook) redis.DialHook { return next }

func (flawedRedis) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return next
}

func (f flawedRedis) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		if err := next(ctx, cmd); err != nil {
			return err
		}
		return f(cmd)
	}
}

// TestRedisLoadFindsFlaws breaks redis-server once in each case: it changes the keys or the answer after a command.
func TestRedisLoadFindsFlaws(t *testing.T) {
	slowtest.Mark(t)
	needRedisServer(t)
	t.Parallel()
	const increment, pair, end = "hincrby single", "eval " + addToPair, "hgetall left" // check begins with the last one
	for name, c := range map[string]struct{ after, damage, answer, want string }{
		"is correct":               {after: end},
		"loses an answer":          {after: increment, answer: "UNCERTAIN"},
		"loses an increment":       {after: increment, damage: "hincrby single n -1", want: "increment was lost|real-time"},
		"counts twice":             {after: increment, damage: "hincrby single n 1", want: "counted twice"},
		"applies a refused script": {after: pair, answer: "UNAVAILABLE", want: "acknowledged false, stored true"},
		"applies half a script":    {after: pair, damage: "hset left other 1", want: "the counter is"},
		"applies half a transfer":  {after: end, damage: "incrby live/kept/bank/0 7", want: "total of 7"},
		"has an old hash":          {after: end, damage: "incr live/kept/fields", want: "the hash must end"},
		"has a part of a list":     {after: end, damage: "lpush live/kept/lease x", want: "kept/lease has"},
		"loses a job":              {after: end, damage: "rpop live/kept/jobs", want: "the queue has"},
		"reorders jobs":            {after: end, damage: "rpoplpush live/kept/jobs live/kept/jobs", want: "the queue has"},
		"loses a write":            {after: end, damage: "del live/kept/writer/0/0", want: "writer 0 has"},
	} {
		t.Run(name, func(t *testing.T) {
			s, flawed, struck := startSource(t), new(sync.Mutex), new(atomic.Bool)
			port := redisClient(t, s.address, 2, 0)
			port.AddHook(flawedRedis(func(cmd redis.Cmder) error {
				flawed.Lock() // so all clients wait for the damage, and later commands meet it
				defer flawed.Unlock()
				switch {
				case !strings.HasPrefix(fmt.Sprintln(cmd.Args()...), c.after) || struck.Swap(true):
				case c.damage != "":
					return s.Eval(t.Context(), "return redis.call(unpack(ARGV))", nil, strings.Fields(c.damage)).Err()
				case c.answer != "":
					return errors.New(c.answer)
				}
				return nil
			}))
			began := time.Now()
			l := startRedisLoad(t, redisPace{writers: 5 * time.Millisecond, counters: 5 * time.Millisecond}, port)
			l.history.progress(t)
			l.history.progress(t) // these commands begin after the damage
			requireFinding(t, c.want, l.check(t.Context()))
			requireFinding(t, "only 0 had begun", l.checkMoment(t.Context(), port, livePrefix, began, began.Add(-time.Second)))
			requireFinding(t, "were acknowledged", l.checkMoment(t.Context(), port, "empty/", time.Now(), time.Now()))
		})
	}
}
