package node

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/internal/testkit/bubble"
	"github.com/kringdb/kring/node/internal/replica"
	"github.com/kringdb/kring/node/store"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/client"
)

// zoned is a cluster with one partition, in which each node is the only one in a zone of the same name. reader is in the zone of
// a follower, and writer has no zone.
type zoned struct {
	*virtual
	primary, follower *member
	reader, writer    *client.Client
}

func newZoned(t *testing.T, v *virtual, options ...grpc.ServerOption) *zoned {
	v.configure = func(c *Config) { c.Zone, c.ServerOptions = string(c.ID), options }
	v.startAll(3, ring.Settings{Partitions: 1, Replicas: 3, MinInSync: 2})
	v.healthy()
	z := &zoned{virtual: v, writer: v.client()}
	for _, m := range v.members {
		if m.id == v.coordinator.current().Partitions[0].Primary.Node {
			z.primary = m
		} else {
			z.follower = m
		}
	}
	z.reader = v.openClientIn(string(z.follower.id))
	t.Cleanup(func() { require.NoError(t, z.reader.Close()) })
	z.put("k", "old")
	z.awaitNear("k", "old")
	return z
}

func (z *zoned) put(key, value string, options ...client.Option) {
	z.t.Helper()
	_, err := z.writer.Put(context.Background(), []byte(key), []byte(value), options...)
	require.NoError(z.t, err)
}

func (z *zoned) get(key string) client.Value {
	z.t.Helper()
	got, err := z.reader.Get(context.Background(), []byte(key))
	require.NoError(z.t, err)
	return got
}

// awaitNear reads a key until the follower answers. Each read must return the value.
func (z *zoned) awaitNear(key, value string) {
	z.t.Helper()
	await.Until(z.t, "the follower answers", func() bool {
		got := z.get(key)
		require.Equal(z.t, value, string(got.Value))
		return got.Node == z.follower.id
	})
}

func TestVirtualNearReads(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		z := newZoned(t, unstartedVirtual(t))
		require.Positive(t, z.reader.Stats().ZoneReads.NoLease)
		large := string(make([]byte, 256<<10)) // it is kept in a value file
		z.put("k", large, client.TTL(time.Hour))
		z.awaitNear("k", large)
		require.Positive(t, z.reader.Stats().ZoneReads.Written)
		head, err := z.reader.Head(t.Context(), []byte("k"))
		require.NoError(t, err)
		require.Equal(t, z.follower.id, head.Node)
		require.EqualValues(t, len(large), head.Size)
		require.InDelta(t, time.Hour, head.TTL, float64(10*time.Second))

		absent, err := z.reader.Get(t.Context(), []byte("absent"))
		require.Equal(t, kverr.NotFound, kverr.CodeOf(err))
		require.Equal(t, z.follower.id, absent.Node)

		z.put("brief", "v", client.TTL(2*time.Second))
		written := time.Now()
		z.awaitNear("brief", "v")
		z.pass(2*time.Second - time.Since(written))
		_, err = z.reader.Get(t.Context(), []byte("brief"))
		require.Equal(t, kverr.NotFound, kverr.CodeOf(err))
	})
}

func TestVirtualNearReadsStayWithTheirCopy(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		z := newZoned(t, unstartedVirtual(t))
		beside := z.openClientIn(string(z.primary.id))
		defer func() { require.NoError(t, beside.Close()) }()
		z.loadOf(z.primary)
		z.loadOf(z.follower)
		for range 100 {
			require.Equal(t, z.follower.id, z.get("k").Node)
			_, err := beside.Get(t.Context(), []byte("k"))
			require.NoError(t, err)
		}
		for _, m := range []*member{z.primary, z.follower} {
			load := z.loadOf(m)
			require.Empty(t, load.GetLoads())
			require.Equal(t, []uint64{100}, load.GetNearLoads())
		}
	})
}

func TestVirtualSilentNearCopyDelaysFewReads(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		z := newZoned(t, unstartedVirtual(t))
		z.fabric.setCut(clientHost, string(z.follower.id), true)
		delayed := 0
		for range 100 {
			began := time.Now()
			require.Equal(t, z.primary.id, z.get("k").Node)
			require.Less(t, time.Since(began), 120*time.Millisecond)
			if time.Since(began) > 20*time.Millisecond {
				delayed++
			}
			z.pass(10 * time.Millisecond)
		}
		require.LessOrEqual(t, delayed, 3)
		reads := z.reader.Stats().ZoneReads
		require.EqualValues(t, 100, reads.Failed+reads.Avoided)
		z.fabric.setCut(clientHost, string(z.follower.id), false)
		z.awaitNear("k", "old")
	})
}

// damagedStore cannot read any value while damaged names its node.
type damagedStore struct {
	store.Store
	damaged *atomic.Value
}

func (s damagedStore) Get(p ring.PartitionID, key []byte) (store.Value, bool, error) {
	if s.damaged.Load() == s.Identity().Node {
		return store.Value{}, false, store.ErrCorrupt
	}
	return s.Store.Get(p, key)
}

func TestVirtualPrimaryAnswersForADamagedNearCopy(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		v, damaged := unstartedVirtual(t), new(atomic.Value)
		open := v.disk
		v.disk = func(m *member) (store.Store, error) {
			disk, err := open(m)
			return damagedStore{disk, damaged}, err
		}
		z := newZoned(t, v)
		damaged.Store(z.follower.id)
		got := z.get("k")
		require.Equal(t, "old", string(got.Value))
		require.Equal(t, z.primary.id, got.Node)
		require.EqualValues(t, 1, z.reader.Stats().ZoneReads.Failed)
	})
}

// prolongedLeases multiplies the near leases that arrive on a stream.
type prolongedLeases struct {
	grpc.ServerStream
	by int64
}

func (s prolongedLeases) RecvMsg(m any) error {
	err := s.ServerStream.RecvMsg(m)
	if frame, ok := m.(*kringv1.PeerFrame); ok && err == nil {
		for _, l := range frame.GetNearGrant().GetLeases() {
			l.Nanos *= s.by
		}
	}
	return err
}

// TestVirtualRemovedFollowerReturnsNoOldValue removes a follower, and neither it nor its reader learns of that. The same steps with
// a lease that is too long must return the old value. Otherwise the test would prove nothing.
func TestVirtualRemovedFollowerReturnsNoOldValue(t *testing.T) {
	for factor, want := range map[int64]string{1: "new", 2: "old"} {
		t.Run(fmt.Sprint("leases times ", factor), func(t *testing.T) {
			bubble.Run(t, func(t *testing.T) {
				z := newZoned(t, unstartedVirtual(t), grpc.ChainStreamInterceptor(
					func(server any, stream grpc.ServerStream, _ *grpc.StreamServerInfo, handle grpc.StreamHandler) error {
						return handle(server, prolongedLeases{stream, factor})
					}))
				follower := string(z.follower.id)
				for _, link := range [][2]string{{"coordinator", follower}, {"coordinator", clientHost}, {string(z.primary.id), follower}} {
					z.fabric.setCut(link[0], link[1], true)
					t.Cleanup(func() { z.fabric.setCut(link[0], link[1], false) })
				}
				z.coordinator.decide(t, 0, func(p *ring.Partition) { *p = without(*p, z.follower.node.self()) })
				z.put("k", "new")
				require.Equal(t, want, string(z.get("k").Value))
			})
		})
	}
}

func TestNearLeasesSurviveTheWire(t *testing.T) {
	sent := &replica.Frame{
		Appends:     []replica.Append{{Partition: 1, Epoch: 2, Visible: 3}},
		NearRequest: &replica.NearRequest{Wants: true, Taken: 4},
		NearGrant: &replica.NearGrant{Number: 5, Boot: 6, AskedAt: 7, Confirm: true, Leases: []replica.NearLease{
			{Partition: 1, Epoch: 8, Lasts: 9, Committed: 10, Visible: 11, Unlocked: 12},
		}},
	}
	encoded, err := new(frameEncoder).encode(sent, 1).MarshalVT()
	require.NoError(t, err)
	var in kringv1.PeerFrame
	require.NoError(t, in.UnmarshalVTUnsafe(encoded))
	received, err := decodeFrame(&in, 2)
	require.NoError(t, err)
	require.Equal(t, sent, received)
	require.Equal(t, replica.NearNoLease, replica.NearRefusal(kringv1.NearRefusal_NEAR_REFUSAL_NO_LEASE))
	require.Equal(t, replica.NearWritten, replica.NearRefusal(kringv1.NearRefusal_NEAR_REFUSAL_WRITTEN))
	require.Equal(t, replica.NearExpired, replica.NearRefusal(kringv1.NearRefusal_NEAR_REFUSAL_EXPIRED))
}

// TestVirtualNearLeasesAddLittleToAGap kills a node at several phases of the leases, with near reads and after they have ended.
func TestVirtualNearLeasesAddLittleToAGap(t *testing.T) {
	gap := func(t *testing.T, ofPrimary, near bool, phase time.Duration) (took time.Duration) {
		bubble.Run(t, func(t *testing.T) {
			z := newZoned(t, unstartedVirtual(t))
			ctx, cancel := context.WithCancel(t.Context())
			var detecting sync.WaitGroup
			defer detecting.Wait()
			defer cancel()
			detecting.Go(func() { z.coordinator.detectFailures(ctx) })
			victim := z.follower
			if ofPrimary {
				victim = z.primary
			}
			if !near { // a restart ends the follower's requests for leases
				z.kill(z.follower)
				z.start(z.follower)
			}
			z.pass(3*time.Second + phase)
			z.put("k", "before")
			z.kill(victim)
			began := time.Now()
			z.put("k", "after")
			took = time.Since(began)
		})
		return took
	}
	for name, ofPrimary := range map[string]bool{"follower": false, "primary": true} {
		t.Run(name, func(t *testing.T) {
			var with, without time.Duration
			for _, phase := range []time.Duration{0, 130 * time.Millisecond} {
				with, without = max(with, gap(t, ofPrimary, true, phase)), max(without, gap(t, ofPrimary, false, phase))
			}
			t.Logf("longest gap: %v with near reads, and %v without", with, without)
			require.LessOrEqual(t, with, without+300*time.Millisecond)
		})
	}
}
