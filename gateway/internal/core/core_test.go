package core

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/kringdb/kring/internal/admission"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/access"
	"github.com/kringdb/kring/ring/client"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// mapOnly is a Backend that has only a partition map.
type mapOnly struct{ Backend }

func (mapOnly) Table() *ring.Table {
	return &ring.Table{Settings: ring.Settings{ClusterID: "k-test", Level: 3}}
}

func (mapOnly) Detours() []client.Detour { return nil }

func newCore(t *testing.T, change ...func(*Config)) *Core {
	t.Helper()
	config := DefaultConfig()
	config.ID, config.Client, config.Logger = "g1", mapOnly{}, slog.New(slog.DiscardHandler)
	for _, c := range change {
		c(&config)
	}
	c, err := New(config)
	require.NoError(t, err)
	return c
}

func TestBudget(t *testing.T) {
	b := newBudget(10, "bytes")
	take := func(n int) error {
		_, err := b.TryReserve(admission.Caller{}, n)
		return err
	}
	release, err := b.TryReserve(admission.Caller{}, 11)
	require.NoError(t, err, "nothing else is counted")
	require.Equal(t, kverr.Busy, kverr.CodeOf(take(1)))
	release()
	require.NoError(t, take(10))
	require.ErrorContains(t, take(1), "has reached its limit of bytes")
	require.EqualValues(t, 10, b.Used(), "a refusal counts nothing")
	b.Add(5)
	require.EqualValues(t, 15, b.Used())
}

func TestCallerFollowsTheTokens(t *testing.T) {
	c := newCore(t)
	secret, hash, err := access.NewSecret()
	require.NoError(t, err)
	shop, anonymous := c.Caller(secret), c.Caller("")
	require.NoError(t, anonymous.CheckWrite([]byte("a")), "the cluster has no tokens")

	c.UpdateAccessList(&kringv1.HeartbeatResponse{Access: &kringv1.AccessList{Version: 1, Tokens: []*kringv1.Token{
		{Name: "shop", Hash: hash, Write: [][]byte{[]byte("shop/")}, Read: [][]byte{[]byte("prices/")}},
	}}})
	require.Equal(t, kverr.Unauthenticated, kverr.CodeOf(anonymous.CheckToken()))
	require.Equal(t, "shop", shop.TokenName())
	require.NoError(t, errors.Join(shop.CheckRate(), shop.CheckWrite([]byte("shop/a")), shop.CheckRead([]byte("prices/a")), shop.CheckList([]byte("shop/"), nil, nil)))
	for _, err := range []error{
		shop.CheckWrite([]byte("prices/a")), shop.CheckRead([]byte("other")), shop.CheckList(nil, nil, nil),
	} {
		require.Equal(t, kverr.Forbidden, kverr.CodeOf(err))
	}

	c.UpdateAccessList(&kringv1.HeartbeatResponse{Access: &kringv1.AccessList{Version: 2, Tokens: []*kringv1.Token{
		{Name: access.Anonymous, Read: [][]byte{[]byte("prices/")}},
	}}})
	require.NoError(t, anonymous.CheckRead([]byte("prices/a")))
	key := []byte("shop/a")
	for _, err := range []error{
		shop.CheckToken(), shop.CheckRate(), shop.CheckRead(key), shop.CheckWrite(key), shop.CheckList(key, nil, nil),
	} {
		require.Equal(t, kverr.Unauthenticated, kverr.CodeOf(err), "the token is revoked")
	}
}

func TestCallersShareTheRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCore(t)
		c.UpdateAccessList(&kringv1.HeartbeatResponse{Access: &kringv1.AccessList{Version: 1, Tokens: []*kringv1.Token{
			{Name: access.Anonymous, Admin: true, RequestsPerSecond: 1},
		}}})
		require.NoError(t, c.Caller("").CheckRate())
		require.Equal(t, kverr.RateLimited, kverr.CodeOf(c.Caller("").CheckRate()))
	})
}

func TestCallerIsRefusedWhileTheTokensAreUnknown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCore(t, func(c *Config) {
			c.Heartbeat = func(context.Context, *kringv1.HeartbeatRequest) (*kringv1.HeartbeatResponse, error) {
				return nil, errors.New("no leader")
			}
		})
		require.ErrorContains(t, c.Caller("").CheckRead([]byte("k")), tokensUnknownMessage)
		require.Equal(t, accessListWait, time.Since(c.Started))
	})
}

func TestObserve(t *testing.T) {
	c := newCore(t)
	c.ObserveLatency(time.Millisecond, false)
	c.ObserveLatency(0, true)
	c.ObserveLatency(NoLatency, true)
	counts := c.latencies.collectPending(c.Started)
	require.EqualValues(t, 2, total(counts))
	require.EqualValues(t, 2, counts.GetFailed())
}
