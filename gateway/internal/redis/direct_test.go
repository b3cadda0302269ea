package redis

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/gateway/internal/redis/resp"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client"
)

func TestRequestsOfConditionalSets(t *testing.T) {
	c := newContest(t)
	c.frontend.failedSets.lifetime = time.Hour
	var requests []string
	c.competingWriter = func(write bool) { requests = append(requests, map[bool]string{false: "read", true: "write"}[write]) }
	for _, step := range []struct {
		command, requests string
		answer            resp.Value
	}{
		{"set lock a NX EX 600", "write", resp.OK},
		{"set lock b px 900000 xx", "write", resp.OK},
		{"set lock c nx", "write", resp.Null},
		{"set lock c nx", "read", resp.Null},
		{"set absent v xx", "write", resp.Null},
		{"set absent v nx", "read write", resp.OK},
		{"setnx other v", "write", resp.Int(1)},
		{"setnx other w", "write", resp.Int(0)},
		{"set new v nx get", "read write", resp.Null},
		{"set new v xx keepttl", "read write", resp.OK},
		{"set large " + strings.Repeat("v", maxConditionalBytes+1) + " nx", "read write", resp.OK},
	} {
		requests = nil
		require.Equal(t, step.answer, c.run(c.task(strings.Fields(step.command)...)), step.command)
		require.Equal(t, step.requests, strings.Join(requests, " "), step.command)
	}
	lock, err := c.memory.Get(t.Context(), []byte("lock"))
	require.NoError(t, err)
	require.Equal(t, "b", string(lock.Value))
	require.InDelta(t, 900, lock.TTL.Seconds(), 200)
	for _, options := range []string{"nx xx", "nx ex", "nx ex 0", "nx ex x", "nx ex 1 px 1"} {
		c.other.expect("set invalid v " + options + " => -ERR…")
	}
}

func TestConditionalSetWhileWritesFail(t *testing.T) {
	c := newContest(t)
	c.overwrite("held")
	setDuring := func(code kverr.Code, key string) error {
		c.intercept(func(_ context.Context, ops []client.Op) error {
			if len(ops) > 0 && writes(ops[0]) {
				return kverr.New(code, "the write has failed")
			}
			return nil
		})
		return c.frontend.executeTasks([]*task{c.task("set", key, "v", "nx")})
	}
	require.NoError(t, setDuring(kverr.DiskFull, "held"))
	require.Equal(t, kverr.DiskFull, kverr.CodeOf(setDuring(kverr.DiskFull, "free")))
	// A read could find the command's own write, and tell the owner of a lock that it has not got the lock.
	require.Equal(t, kverr.OutcomeUnknown, kverr.CodeOf(setDuring(kverr.OutcomeUnknown, "held")))
	c.table.Settings.MinInSync = 4
	require.NoError(t, setDuring(kverr.Unavailable, "held"))
}
