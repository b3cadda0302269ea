package e2e

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/internal/testkit/slowtest"
)

// counterOp is one operation on a counter. Its times come from a logical clock.
type counterOp struct {
	begin, end int64
	adds       bool
	uncertain  bool  // an increment without an answer; it may take effect at any later time
	value      int64 // after the operation
}

// checkCounter returns an error unless a history of increments by 1 and reads is linearizable.
func checkCounter(history []counterOp) error {
	var answered []counterOp
	var doubts []int64
	for _, op := range history {
		if op.uncertain {
			doubts = append(doubts, op.begin)
		} else {
			answered = append(answered, op)
		}
	}
	slices.Sort(doubts)
	// The values give the only possible order. An increment precedes the reads of its value.
	rank := func(op counterOp) int64 { return map[bool]int64{true: 0, false: op.begin}[op.adds] }
	slices.SortFunc(answered, func(a, b counterOp) int { return cmp.Or(cmp.Compare(a.value, b.value), cmp.Compare(rank(a), rank(b))) })
	var value, now int64
	for _, op := range answered {
		if op.adds {
			value++
		}
		for ; value < op.value && len(doubts) > 0; value++ { // the earliest uncertain increments fill a gap
			now, doubts = max(now, doubts[0]), doubts[1:]
		}
		now = max(now, op.begin)
		switch {
		case value > op.value:
			return fmt.Errorf("an increment was lost: %+v", op)
		case value < op.value:
			return fmt.Errorf("an increment counted twice, or a refused one counted: %+v", op)
		case now > op.end:
			return fmt.Errorf("an operation saw a value out of real-time order: %+v", op)
		}
	}
	return nil
}

func TestCheckCounter(t *testing.T) {
	slowtest.Mark(t)
	add, doubt := counterOp{begin: 1, end: 2, adds: true, value: 1}, counterOp{begin: 3, adds: true, uncertain: true}
	require.NoError(t, checkCounter([]counterOp{add, doubt, {begin: 4, end: 5, value: 1}, {begin: 6, end: 7, value: 2}}))
	require.ErrorContains(t, checkCounter([]counterOp{add, {begin: 3, end: 4, adds: true, value: 1}}), "lost")
	require.ErrorContains(t, checkCounter([]counterOp{add, doubt, {begin: 4, end: 5, value: 3}}), "twice")
	require.ErrorContains(t, checkCounter([]counterOp{add, {begin: 3, end: 4, value: 0}}), "real-time")
	require.ErrorContains(t, checkCounter([]counterOp{add, {begin: 2, end: 2, value: 2}, doubt}), "real-time")
}

// redisHistory records two counters. One is the field n of the hash "single". The other is the field n of the hashes
// "left" and "right", which change together. Each increment of that one also counts a field with its own ID.
type redisHistory struct {
	clock        atomic.Int64
	mu           sync.Mutex
	single, pair []counterOp
	applied      map[string]bool // keyed by ID; absent: uncertain
	done         [5]int          // answered operations by kind
	errs         []error
}

const addToPair = `redis.call('hincrby', KEYS[1], ARGV[1], 1)
local left, right = redis.call('hincrby', KEYS[1], 'n', 1), redis.call('hincrby', KEYS[2], 'n', 1)
return left == right and left or redis.error_reply('TORN pair')`

func (h *redisHistory) run(ctx context.Context, c *redis.Client, kind int) {
	op := counterOp{begin: h.clock.Add(1), adds: kind >= 2}
	id := strconv.FormatInt(op.begin, 10)
	var err error
	switch kind {
	case 0:
		op.value, err = c.HGet(ctx, "single", "n").Int64()
	case 1:
		op.value, err = readPair(ctx, c)
	case 2:
		op.value, err = c.HIncrBy(ctx, "single", "n", 1).Result()
	case 3:
		op.value, err = c.Eval(ctx, addToPair, []string{"left", "right"}, id).Int64()
	case 4:
		err = c.Watch(ctx, func(tx *redis.Tx) error {
			n, err := tx.HGet(ctx, "right", "n").Int64()
			if err != nil {
				return err
			}
			op.value = n + 1
			_, err = tx.TxPipelined(ctx, func(p redis.Pipeliner) error {
				return errors.Join(p.HIncrBy(ctx, "left", id, 1).Err(), p.HSet(ctx, "left", "n", n+1).Err(), p.HSet(ctx, "right", "n", n+1).Err())
			})
			return err
		}, "right")
	}
	op.end = h.clock.Add(1)
	h.record(op, kind, id, err)
}

func readPair(ctx context.Context, c *redis.Client) (int64, error) {
	var left, right *redis.StringCmd
	_, err := c.TxPipelined(ctx, func(p redis.Pipeliner) error {
		left, right = p.HGet(ctx, "left", "n"), p.HGet(ctx, "right", "n")
		return nil
	})
	if err == nil && left.Val() != right.Val() {
		return 0, fmt.Errorf("TORN pair: %s and %s", left.Val(), right.Val())
	}
	return left.Int64()
}

func (h *redisHistory) record(op counterOp, kind int, id string, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	_, fromServer := errors.AsType[redis.Error](err)
	refused := errors.Is(err, redis.TxFailedErr) || err != nil && strings.HasPrefix(err.Error(), "UNAVAILABLE")
	switch {
	case err == nil:
		h.done[kind]++
	case refused:
	case strings.HasPrefix(err.Error(), "TORN") || fromServer && !strings.HasPrefix(err.Error(), "UNCERTAIN"):
		h.errs = append(h.errs, err)
	default:
		op.uncertain = op.adds
	}
	if kind >= 3 && !op.uncertain {
		h.applied[id] = err == nil
	}
	switch {
	case err != nil && !op.uncertain:
	case kind == 0 || kind == 2:
		h.single = append(h.single, op)
	default:
		h.pair = append(h.pair, op)
	}
}

// progress waits until each kind of operation has succeeded several more times, or one has had a wrong answer.
func (h *redisHistory) progress(t *testing.T) {
	t.Helper()
	h.mu.Lock()
	h.done = [5]int{}
	h.mu.Unlock()
	await.Until(t, "each kind of Redis command to succeed", func() bool {
		h.mu.Lock()
		defer h.mu.Unlock()
		return slices.Min(h.done[:]) >= 5 || len(h.errs) > 0
	})
}

// check returns the wrong answers. The clients must have stopped.
func (h *redisHistory) check() error {
	return errors.Join(errors.Join(h.errs...), checkCounter(h.single), checkCounter(h.pair))
}

// checkFields compares the fields of the hash "left" with the outcomes of the increments.
func (h *redisHistory) checkFields(fields map[string]string) error {
	if fields["n"] != strconv.Itoa(len(fields)-1) {
		return fmt.Errorf("the counter is %s after %d increments", fields["n"], len(fields)-1)
	}
	for id, count := range fields {
		if id != "n" && count != "1" {
			return fmt.Errorf("increment %s counted %s times", id, count)
		}
	}
	for id, applied := range h.applied {
		if applied != (fields[id] != "") {
			return fmt.Errorf("increment %s: acknowledged %t, stored %t", id, applied, !applied)
		}
	}
	return nil
}
