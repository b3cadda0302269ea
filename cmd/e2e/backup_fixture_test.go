package e2e

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/kringdb/kring/cmd/internal/local"
	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/backoff"
	"github.com/kringdb/kring/internal/testkit/await"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// operated is a cluster with an operator who runs commands. They see no variable of the test's environment, and so no
// credentials.
type operated struct {
	*fixture
	env []string
}

func operate(t *testing.T, f *fixture) *operated {
	t.Helper()
	await.Until(t, "every gateway serves", func() bool {
		var err error
		for _, c := range f.rest {
			_, failure := c.BackupClient(time.Minute, 4).Positions(t.Context(), false)
			err = errors.Join(err, failure)
		}
		return err == nil
	})
	return &operated{f, []string{"HOME=" + t.TempDir(), "KRING_ADDR=" + strings.Join(f.bases, ",")}}
}

func startOperated(t *testing.T, nodes int, partitions uint32) *operated {
	t.Helper()
	return operate(t, startProcesses(t, local.TopologySpec{Coordinators: 1, Nodes: nodes, Gateways: 1, Partitions: partitions}))
}

// begin starts a command. wait returns its output, and an error with its messages.
func (o *operated) begin(t *testing.T, args ...string) (cmd *exec.Cmd, wait func() (string, error)) {
	t.Helper()
	kring, err := binary()
	require.NoError(t, err)
	var out, messages bytes.Buffer
	cmd = exec.CommandContext(t.Context(), kring, args...)
	cmd.Env, cmd.Stdout, cmd.Stderr = o.env, &out, &messages
	require.NoError(t, cmd.Start())
	return cmd, sync.OnceValues(func() (string, error) {
		if err := cmd.Wait(); err != nil {
			return out.String(), fmt.Errorf("kring %s: %w: %s", args[0], err, &messages)
		}
		return out.String(), nil
	})
}

func (o *operated) ok(t *testing.T, args ...string) string {
	t.Helper()
	_, wait := o.begin(t, args...)
	out, err := wait()
	require.NoError(t, err)
	return out
}

func (o *operated) fails(t *testing.T, text string, args ...string) {
	t.Helper()
	_, wait := o.begin(t, args...)
	_, err := wait()
	require.ErrorContains(t, err, text)
	t.Log(err)
}

// userRecords returns numbered keys with values of 100 random letters.
func userRecords(from, to int) (records []*kringv1.BackupRecord) {
	for i := from; i < to; i++ {
		random, value := rand.NewPCG(uint64(i), 1), make([]byte, 75)
		for j := range value {
			value[j] = byte(random.Uint64())
		}
		records = append(records, &kringv1.BackupRecord{Key: fmt.Appendf(nil, "users/%08d", i), Value: base64.StdEncoding.AppendEncode(nil, value)})
	}
	return records
}

// inBatches passes the first userRecords to store, from a few goroutines.
func inBatches(t *testing.T, keys, size int, store func([]*kringv1.BackupRecord) error) {
	t.Helper()
	var group errgroup.Group
	group.SetLimit(4)
	for i := 0; i < keys; i += size {
		group.Go(func() error { return store(userRecords(i, min(i+size, keys))) })
	}
	require.NoError(t, group.Wait())
}

func (o *operated) fill(t *testing.T, keys int) {
	t.Helper()
	inBatches(t, keys, 4000, func(records []*kringv1.BackupRecord) error {
		var lines []byte
		for _, r := range records {
			lines = fmt.Appendf(lines, `{"op":"put","key":"%s","value":"%s"}`+"\n", r.Key, r.Value)
		}
		return persist(t.Context(), func(ctx context.Context) error {
			failed, err := o.rest[0].SendBatch(ctx, lines)
			if len(failed) > 0 {
				return fmt.Errorf("%+v", failed[0])
			}
			return err
		})
	})
}

// persist repeats a write until it is acknowledged.
func persist(ctx context.Context, write func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, healthyWithin)
	defer cancel()
	for {
		if err := write(ctx); err == nil || !backoff.Sleep(ctx, 20*time.Millisecond) {
			return err
		}
	}
}

// digest returns the number of lines in an export, and their hash without the prefix and the versions.
func (o *operated) digest(t *testing.T, prefix string) string {
	t.Helper()
	hash, keys := sha256.New(), 0
	for line := range strings.Lines(o.ok(t, "export", prefix)) {
		key, rest, found := strings.Cut(line, `,"version":`)
		require.True(t, found)
		fmt.Fprint(hash, strings.TrimPrefix(key, `{"key":"`+prefix), strings.TrimLeft(rest, "0123456789"))
		keys++
	}
	return fmt.Sprintf("%d keys, %x", keys, hash.Sum(nil))
}

const chainCount = 4

// chains are writers that send each write after the acknowledgement of the one before. Each write is a transaction of two
// new keys, in a partition of its own.
type chains struct {
	acknowledged [chainCount]atomic.Int64
	stop         func()
}

func startChains(t *testing.T, gateway *rest.Client, pause time.Duration) *chains {
	c := new(chains)
	running, cancel := context.WithCancel(t.Context())
	var writers errgroup.Group
	for chain := range chainCount {
		writers.Go(func() error {
			for i := int64(0); running.Err() == nil; i++ {
				lines := fmt.Appendf(nil, `{"op":"put","key":"chain/{%d-%09d}a","value":""}
{"op":"put","key":"chain/{%[1]d-%09[2]d}b","value":""}`, chain, i)
				err := persist(context.WithoutCancel(running), func(ctx context.Context) error {
					_, err := gateway.Atomic(ctx, lines, fmt.Sprint(chain, "-", i))
					return err
				})
				if err != nil {
					return err
				}
				if c.acknowledged[chain].Add(1)%8 == 0 { // most writes follow at once
					backoff.Sleep(running, pause)
				}
			}
			return nil
		})
	}
	c.stop = func() { cancel(); require.NoError(t, writers.Wait()) }
	t.Cleanup(c.stop)
	await.Until(t, "a write", func() bool { return c.acknowledged[0].Load() > 0 })
	return c
}

func (c *chains) lengths() (now [chainCount]int64) {
	for i := range now {
		now[i] = c.acknowledged[i].Load()
	}
	return now
}

// requireChains checks that the chains below prefix have no gap, no half transaction, and at least the given lengths.
func (o *operated) requireChains(t *testing.T, prefix string, least [chainCount]int64) (writes int64) {
	t.Helper()
	for chain := range chainCount {
		keys, begin := int64(0), fmt.Sprintf("%schain/{%d-", prefix, chain)
		for line := range strings.Lines(o.ok(t, "export", begin)) {
			var k api.Key
			require.NoError(t, json.Unmarshal([]byte(line), &k))
			if k.Key == "" { // the summary of an export without keys
				break
			}
			require.Equal(t, fmt.Sprintf("%s%09d}%c", begin, keys/2, 'a'+keys%2), k.Key)
			keys++
		}
		require.Zero(t, keys%2, "half a transaction")
		require.GreaterOrEqual(t, keys/2, least[chain], "writes that were acknowledged before the backup")
		writes += keys / 2
	}
	return writes
}
