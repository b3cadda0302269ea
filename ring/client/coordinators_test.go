package client

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/system"
	"github.com/kringdb/kring/internal/testkit/virtual"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
)

func coordinators(t *testing.T, seeds func() []string) *Coordinators {
	t.Helper()
	c, err := NewCoordinators(CoordinatorsConfig{Seeds: seeds})
	require.NoError(t, err)
	t.Cleanup(func() {
		if err := c.Close(); err != nil {
			t.Errorf("closing: %v", err)
		}
	})
	return c
}

func TestAnotherCoordinatorAnswers(t *testing.T) {
	table := tableOf(7, fakeMembers...)
	for name, refusal := range map[string]error{
		"not leader": kverr.New(kverr.NotLeader, "no leader"), "unavailable": kverr.New(kverr.Unavailable, "starting"),
	} {
		t.Run(name, func(t *testing.T) {
			a, b := startCoordinator(t, table), startCoordinator(t, table)
			a.refuse(refusal)
			c := coordinators(t, StaticSeeds(a.address, b.address))
			resp, err := c.GetCluster(t.Context())
			require.NoError(t, err)
			require.EqualValues(t, 7, resp.GetTableVersion())
			require.Equal(t, b.address, c.orderedSeeds(t.Context())[0], "the one that answered is asked first from now on")
		})
	}
}

// Heartbeats go directly to the leader. While it does not answer, they go to other coordinators.
func TestHeartbeatsGoToTheLeader(t *testing.T) {
	follows, leads := startCoordinator(t, tableOf(1, fakeMembers...)), startCoordinator(t, tableOf(1, fakeMembers...))
	follows.leads.Store(&leads.address)
	leads.leads.Store(&leads.address)
	c := coordinators(t, StaticSeeds(follows.address, leads.address))
	next := func() string {
		_, err := c.Heartbeat(t.Context(), &kringv1.HeartbeatRequest{})
		require.NoError(t, err)
		return c.orderedSeeds(t.Context())[0]
	}
	require.Equal(t, leads.address, next(), "named by the other")
	require.Equal(t, leads.address, next())

	leads.refuse(kverr.New(kverr.NotLeader, "elected a moment ago"))
	require.Equal(t, leads.address, next(), "it answers: that it does not lead yet may be over by the next")
	leads.refuse(kverr.New(kverr.Unavailable, "cut off"))
	require.Equal(t, follows.address, next(), "a coordinator that reaches it continues to forward heartbeats")
	leads.refuse(nil)
	require.Equal(t, follows.address, next(), "not tried with every heartbeat")
	c.mu.Lock()
	c.retryUnreachableAt = time.Now()
	c.mu.Unlock()
	require.Equal(t, leads.address, next(), "after a while it is")

	foreignCoordinator := "192.0.2.1:7100"
	leads.leads.Store(&foreignCoordinator)
	require.Equal(t, leads.address, next(), "no seed: perhaps an address that means nothing here")
}

func TestCoordinatorsThatComeBack(t *testing.T) {
	co := startCoordinator(t, tableOf(1, fakeMembers...))
	co.refuse(kverr.New(kverr.NotLeader, "electing"))
	var once sync.Once
	heal := func() { once.Do(func() { co.refuse(nil) }) }
	c := coordinators(t, StaticSeeds(co.address))
	co.onLocate.Store(&heal)
	resp, err := c.Locate(t.Context(), &kringv1.LocateRequest{Target: &kringv1.LocateRequest_Partition{Partition: 3}})
	require.NoError(t, err)
	require.EqualValues(t, 3, resp.GetPartition().GetId())
}

func TestFinalErrorsOfCoordinators(t *testing.T) {
	co := startCoordinator(t, tableOf(1, fakeMembers...))
	c := coordinators(t, StaticSeeds(co.address))
	for _, code := range []kverr.Code{kverr.WrongCluster, kverr.WrongStore, kverr.StaleEpoch, kverr.Conflict, kverr.BadRequest} {
		co.refuse(kverr.New(code, "no"))
		_, err := c.GetCluster(t.Context())
		e := requireCode(t, code, err)
		if code == kverr.Conflict || code == kverr.BadRequest {
			require.Equal(t, "no", e.Message, "about what was asked for: anybody would have said it")
			continue
		}
		require.Contains(t, e.Message, co.address)
	}
	// The fake does not implement these calls.
	_, err := c.Register(t.Context(), &kringv1.RegisterRequest{})
	require.Error(t, err)
	_, err = c.Heartbeat(t.Context(), &kringv1.HeartbeatRequest{})
	require.Error(t, err)
	_, err = c.ChangePartition(t.Context(), &kringv1.ChangePartitionRequest{})
	require.Error(t, err)
}

func TestNoCoordinatorAnswersInTime(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		l, err := system.Listen("127.0.0.1:0") // accepts connections and sends nothing
		require.NoError(t, err)
		defer func() { require.NoError(t, l.Close()) }()
		for _, seeds := range [][]string{{l.Addr().String()}, {}} {
			c := coordinators(t, StaticSeeds(seeds...))
			ctx, cancel := context.WithTimeout(t.Context(), 30*time.Millisecond)
			_, err = c.GetCluster(ctx)
			e := requireCode(t, kverr.Deadline, err)
			require.Contains(t, e.Message, "last failure")
			cancel()
		}
	})
}

func TestHungCoordinatorDoesNotUseUpShortDeadlines(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		hung, err := system.Listen("127.0.0.1:0") // accepts connections and sends nothing
		require.NoError(t, err)
		defer func() { require.NoError(t, hung.Close()) }()
		live := startCoordinator(t, tableOf(1, fakeMembers...))
		c := coordinators(t, StaticSeeds(hung.Addr().String(), live.address))
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		_, err = c.GetCluster(ctx)
		require.NoError(t, err)
		require.Equal(t, live.address, c.orderedSeeds(t.Context())[0])

		ended, end := context.WithDeadline(t.Context(), time.Now().Add(-time.Second))
		defer end()
		require.Equal(t, minCoordinatorTimeout, timeoutPerCoordinator(ended, 1))
		require.Equal(t, maxCoordinatorTimeout, timeoutPerCoordinator(t.Context(), 5))
	})
}

func TestFormerSeedsAreLetGo(t *testing.T) {
	a, b := startCoordinator(t, tableOf(1, fakeMembers...)), startCoordinator(t, tableOf(2, fakeMembers...))
	seeds := []string{a.address}
	c := coordinators(t, func() []string { return seeds })
	_, err := c.GetCluster(t.Context())
	require.NoError(t, err)
	seeds = []string{b.address}
	resp, err := c.GetCluster(t.Context())
	require.NoError(t, err)
	require.EqualValues(t, 2, resp.GetTableVersion())
	require.NotContains(t, c.conns, a.address)

	require.NoError(t, c.Close())
	_, err = c.GetCluster(t.Context())
	require.ErrorIs(t, err, errClosed)
	_, err = NewCoordinators(CoordinatorsConfig{})
	require.ErrorContains(t, err, "Seeds")
}

// TestCoordinatorsOfSeveralClusters: a wrong cluster is no reason to give up while another seed may be right.
func TestCoordinatorsOfSeveralClusters(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		foreign := tableOf(9, fakeMembers...)
		foreign.Settings.ClusterID = "other"
		foreignCoordinator, own := startCoordinator(t, foreign), startCoordinator(t, tableOf(1, fakeMembers...))
		c := coordinators(t, StaticSeeds(foreignCoordinator.address, own.address))
		c.SetCluster("test")
		for range 2 { // an older coordinator does not check for which cluster a call is
			resp, err := c.GetCluster(t.Context())
			require.NoError(t, err)
			require.Equal(t, "test", resp.GetSettings().GetClusterId())
			c.prefer(foreignCoordinator.address)
		}
		foreignCoordinator.refuse(kverr.New(kverr.WrongCluster, "this is cluster other"))
		_, err := c.Locate(t.Context(), &kringv1.LocateRequest{Target: &kringv1.LocateRequest_Partition{Partition: 3}})
		require.NoError(t, err)

		own.refuse(kverr.New(kverr.Unavailable, "it restarts"))
		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		defer cancel()
		_, err = c.GetCluster(ctx)
		requireCode(t, kverr.Deadline, err)
		own.refuse(kverr.New(kverr.WrongCluster, "this is a third one"))
		_, err = c.GetCluster(t.Context())
		requireCode(t, kverr.WrongCluster, err)
	})
}
