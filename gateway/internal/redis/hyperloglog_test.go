package redis

import (
	"context"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client"
)

// TestCounterContinuesInBothDirections moves one counter between Kring and redis-server after each step. A second counter
// stays in Redis, and gets the same elements.
func TestCounterContinuesInBothDirections(t *testing.T) {
	theirs, ours := startRedis(t), open(t, newMemory()).dial()
	random := rand.New(rand.NewPCG(1, 2))
	from, to, lengths := theirs, ours, map[bool]int{}
	for step := range 60 {
		elements := make([]string, 1+step*step)
		for i := range elements {
			elements[i] = strconv.Itoa(random.Int())[:random.IntN(12)] + strings.Repeat("\xfe", random.IntN(20))
		}
		require.Equal(t, theirs.do(append([]string{"pfadd", "stays"}, elements...)...), from.do(append([]string{"pfadd", "moves"}, elements...)...))
		if step%3 > 0 {
			require.Equal(t, theirs.do("pfcount", "stays"), from.do("pfcount", "moves"), step)
		}
		stored := from.do("getdel", "moves")
		require.Equal(t, theirs.do("get", "stays"), stored, step)
		require.Equal(t, "+OK", to.do("set", "moves", stored[1:]))
		from, to = to, from
		lengths[len(stored) > 12_000]++
	}
	require.Greater(t, min(lengths[false], lengths[true]), 10, "sparse and dense steps")

	dense := theirs.do("get", "stays")[1:]
	var answers [2][]string
	for side, p := range []*peer{theirs, ours} {
		for _, args := range [][]string{
			{"set", "dense", dense}, numbered("pfadd a", 700, "a#"), numbered("pfadd b", 1500, "b#"), {"pfcount", "a", "b", "dense", "absent"},
			{"pfmerge", "copy", "a"}, {"get", "copy"}, {"pfmerge", "a", "b"}, {"get", "a"}, {"pfmerge", "b", "dense"}, {"pfcount", "b"}, {"get", "b"},
			{"append", "copy", "x"}, {"pfcount", "copy"}, {"pfmerge", "a", "copy"}, {"setrange", "copy", "4", "x"}, {"pfadd", "copy"},
		} {
			answers[side] = append(answers[side], p.do(args...))
		}
	}
	require.Equal(t, answers[0], answers[1])
}

func TestCountIsAReadThatCachesItsResult(t *testing.T) {
	d := open(t, newMemory())
	p := d.dial()
	const stale, current = "getrange k 15 15 => $\x80", "getrange k 15 15 => $\x00"
	p.expect("pfadd k a b => :1", "pexpireat k 4000000000000 => :1", stale)
	p.expect("pfcount k => :2")
	p.expect(current, "pexpiretime k => :4000000000000")
	writes := d.store.writeCount()
	p.expect("pfadd k a => :0")
	p.expect("pfcount k => :2")
	require.Equal(t, writes, d.store.writeCount())

	p.expect("pfadd k c => :1", "pfcount k => :3")
	p.expect(current)
	require.Equal(t, writes+1, d.store.writeCount())

	// The cached count must not replace a newer counter.
	p.expect("pfadd k d => :1")
	other := d.dial()
	d.store.once(anyWrite, func() { other.expect("pfadd k e => :1") })
	p.expect("pfcount k => :4")
	p.expect("eval_ro return(redis.call('pfcount','k')) 0 => :5")
	p.expect(stale)

	d.store.intercept(func(ctx context.Context, ops []client.Op) error {
		if deadline, _ := ctx.Deadline(); anyWrite(ops) && time.Until(deadline) <= cachedResultWriteTimeout {
			return kverr.New(kverr.DiskFull, "full")
		}
		return nil
	})
	p.expect("pfcount k => :5")
	d.store.intercept(nil)
	reader := d.reader()
	reader.expect("pfcount k => :5")
	reader.expect(stale, "pfadd k f => -NOPERM…")
}
