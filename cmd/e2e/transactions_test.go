package e2e

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/cmd/internal/local"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	"github.com/kringdb/kring/ring/client"
)

// TestTransactionsOverAnyKeys uses a cluster with one copy of each partition. So no failover ends a lock of a paused node.
func TestTransactionsOverAnyKeys(t *testing.T) {
	slowtest.Mark(t)
	t.Parallel()
	f := startProcesses(t, local.TopologySpec{Coordinators: 1, Nodes: 2, Gateways: 1, Partitions: 64, Replicas: 1})
	t.Run("command", func(t *testing.T) { testTransactionCommand(t, f) })
	t.Run("update", func(t *testing.T) { testUpdateExample(t, f) })
	t.Run("limits", func(t *testing.T) { testTransactionLimits(t, f) })
}

func testTransactionCommand(t *testing.T, f *fixture) {
	txn := func(wantCode int, want, args string) {
		t.Helper()
		code, out := f.kring(t, append([]string{"txn", "--timeout", "1m"}, strings.Fields(args)...)...)
		require.Equal(t, wantCode, code, out)
		require.Regexp(t, want, out)
	}
	const create = "--idempotency-key once check ann 0 put ann 70 put bob 30 check eve 0"
	txn(exit.OK, `^changed 2 keys\n$`, create)
	txn(exit.OK, `^changed 2 keys\n$`, "put ann 60 put bob 40")
	txn(exit.OK, `^changed 2 keys \(by an earlier run with this idempotency key\)\n$`, create)
	txn(exit.PreconditionFailed, `nothing was changed: the key "bob" has version`, "put ann 1 check bob 0")
	txn(exit.OK, `^ +\d+  ann = 60\n +\d+  bob = 40\n +-  line 3: `, "get ann get bob get eve")
	txn(exit.OK, `^$`, "check eve 0 check joe 0")
	txn(exit.OK, `^changed 2 keys, now at version \d+\n$`, "put {t}a 1 put {t}b 2")
}

// testUpdateExample runs the example of docs/client-go.md, from callers that conflict.
func testUpdateExample(t *testing.T, f *fixture) {
	source, err := os.ReadFile("transactions_test.go")
	require.NoError(t, err)
	require.Contains(t, string(source), blocks(t, "docs/client-go.md", "go")[1])
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	c, err := client.Open(ctx, client.Config{Seeds: client.StaticSeeds(f.bases[0])})
	require.NoError(t, err)
	defer func() { require.NoError(t, c.Close()) }()
	from, to := []byte("update/from"), []byte("update/to")
	require.ErrorIs(t, transfer(ctx, c, from, to, 1), client.ErrNotFound)
	_, err = c.Atomic(ctx, []client.Op{{Key: from, Value: []byte("100")}, {Key: to, Value: []byte("0")}})
	require.NoError(t, err)
	var callers errgroup.Group
	for range 10 {
		callers.Go(func() error { return transfer(ctx, c, from, to, 9) })
	}
	require.NoError(t, callers.Wait())
	require.EqualError(t, transfer(ctx, c, from, to, 11), "update/from has only 10")
	require.EqualError(t, transfer(ctx, c, to, from, 91), "update/to has only 90")
}

func transfer(ctx context.Context, c *client.Client, from, to []byte, amount int) error {
	return c.Update(ctx, [][]byte{from, to}, func(read []client.OpResult) ([]client.Op, error) {
		a, errA := strconv.Atoi(string(read[0].Value.Value))
		b, errB := strconv.Atoi(string(read[1].Value.Value))
		if err := cmp.Or(read[0].Err, read[1].Err, errA, errB); err != nil {
			return nil, err // client.ErrNotFound if an account is absent
		}
		if a < amount {
			return nil, fmt.Errorf("%s has only %d", from, a)
		}
		return []client.Op{{Key: from, Value: fmt.Append(nil, a-amount)}, {Key: to, Value: fmt.Append(nil, b+amount)}}, nil
	})
}

func testTransactionLimits(t *testing.T, f *fixture) {
	const keyBytes, perLine = len("large/0000"), 32
	lines := func(n int, op, value string) (body []byte) {
		for i := range n {
			body = fmt.Appendf(body, `{"op":%q,"key":"large/%04d"%s}`+"\n", op, i, value)
		}
		return body
	}
	transact := func(body []byte, id string) (answers []api.BatchAnswer) {
		require.NoError(t, persist(t.Context(), func(ctx context.Context) (err error) {
			answers, err = f.rest[0].Atomic(ctx, body, id)
			return err
		}))
		require.Len(t, answers, client.MaxAtomicOps)
		return answers
	}
	value := strings.Repeat("v", client.MaxAtomicBytes/client.MaxAtomicOps-keyBytes-perLine)
	largest := lines(client.MaxAtomicOps, "put", `,"value":"`+value+`"`)
	transact(largest, "largest")
	require.True(t, transact(largest, "largest")[0].Replayed)

	_, err := f.rest[0].Atomic(t.Context(), lines(client.MaxAtomicOps+1, "delete", ""), "")
	require.ErrorContains(t, err, "at most 10000 operations")
	_, err = f.rest[0].Atomic(t.Context(), lines(client.MaxAtomicOps, "put", `,"value":"w`+value+`"`), "")
	require.ErrorContains(t, err, "more than 16777216 bytes")
	for _, a := range transact(lines(client.MaxAtomicOps, "get", ""), "") {
		require.Equal(t, value, *a.Value)
	}
}
