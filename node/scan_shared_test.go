package node

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/kringdb/kring/internal/admission"
	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/internal/testkit/bubble"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/access"
	"github.com/kringdb/kring/ring/client"
)

// With so many partitions on each of three nodes, the stores use their range index.
var indexed = ring.Settings{Partitions: 96, Replicas: 3, MinInSync: 2}

// lister is the only writer of the keys below its prefix, so it knows what a listing must return.
type lister struct {
	client *client.Client
	rand   *rand.Rand
	prefix string
	model  map[string]bool
}

func (l *lister) anyKey() string {
	key := l.prefix
	for range 1 + l.rand.IntN(4) {
		key += []string{"\x00", "/", "a", "\xff", "{t}"}[l.rand.IntN(5)]
	}
	return key
}

// write changes some keys. After an error, the caller must call it again with the same seed.
func (l *lister) write(ctx context.Context) (err error) {
	key, other := l.anyKey(), l.anyKey()+"+"
	switch l.rand.IntN(8) {
	case 0:
		delete(l.model, key)
		_, err = l.client.Delete(ctx, []byte(key))
	case 1:
		maps.DeleteFunc(l.model, func(k string, _ bool) bool { return strings.HasPrefix(k, key) })
		_, err = l.client.DeletePrefix(ctx, []byte(key), nil)
	case 2:
		l.model[key], l.model[other] = true, true
		_, err = l.client.Atomic(ctx, puts("v", []byte(key), []byte(other)))
	case 3:
		delete(l.model, key)
		_, err = l.client.Put(ctx, []byte(key), nil, client.TTL(time.Millisecond))
		for n := uint64(1); n > 0 && err == nil; {
			<-time.After(100 * time.Millisecond)
			n, err = l.client.CountKeys(ctx, client.Range{Start: []byte(key), End: []byte(key + "\x00")})
		}
	default:
		l.model[key] = true
		_, err = l.client.Put(ctx, []byte(key), nil)
	}
	return err
}

func (l *lister) check(ctx context.Context, t *testing.T) bool {
	prefix := l.anyKey()
	prefix = prefix[:len(l.prefix)+l.rand.IntN(len(prefix)-len(l.prefix)+1)]
	r := client.Range{Prefix: []byte(prefix), Reverse: l.rand.IntN(2) == 0, Limit: l.rand.IntN(3) * l.rand.IntN(20)}
	want := with(slices.Sorted(maps.Keys(l.model)), prefix)
	if separator := []string{"", "", "", "/", "\xff", "\x00", "aa"}[l.rand.IntN(7)]; separator != "" {
		for i, key := range want {
			want[i] = prefix + strings.SplitAfter(key[len(prefix):], separator)[0]
		}
		r.Separator, want = []byte(separator), slices.Compact(want)
	}
	if r.Reverse {
		slices.Reverse(want)
	}
	if r.Limit > 0 {
		want = want[:min(r.Limit, len(want))]
	}
	got, err := list(ctx, l.client, r)
	return assert.NoError(t, err) && assert.Equal(t, want, got, "%+v", r)
}

// TestVirtualListingsMatchAModel compares the listings of several callers with sorted maps, while nodes fail and return.
func TestVirtualListingsMatchAModel(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		v := newVirtual(t, 3, indexed)
		cl := v.client()
		var callers sync.WaitGroup
		var checks atomic.Int64
		var stop atomic.Bool
		defer callers.Wait()
		defer stop.Store(true)
		for id := range uint64(6) {
			l := &lister{client: cl, prefix: fmt.Sprint("caller", id), model: map[string]bool{}}
			callers.Go(func() {
				for step := uint64(0); !stop.Load(); step++ {
					l.rand = rand.New(rand.NewPCG(id, step))
					if err := l.write(t.Context()); err != nil && assert.Equal(t, kverr.OutcomeUnknown, kverr.CodeOf(err), err) {
						step--
					} else if err != nil || !l.check(t.Context(), t) {
						return
					}
					checks.Add(1)
					<-time.After(50 * time.Millisecond)
				}
			})
		}
		rng := rand.New(rand.NewPCG(5, 5))
		for range 4 {
			v.healthy()
			target := checks.Load() + 120
			await.Until(t, "further listings", func() bool { return checks.Load() >= target || t.Failed() })
			v.fault(rng)
		}
	})
}

func TestVirtualListingsShareRequests(t *testing.T) { bubble.Run(t, listTogether) }

func listTogether(t *testing.T) {
	v := newVirtual(t, 3, indexed)
	var requests, shared, keys atomic.Int64
	observe := func(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, call grpc.UnaryInvoker, opts ...grpc.CallOption) error {
		scan, ok := req.(*kringv1.ScanRequest)
		if !ok {
			return call(ctx, method, req, reply, cc, opts...)
		}
		requests.Add(1)
		if len(scan.Listings) > 0 {
			shared.Add(1)
		}
		<-time.After(time.Millisecond)
		err := call(ctx, method, req, reply, cc, opts...)
		for _, resp := range append(reply.(*kringv1.ScanResponse).GetListings(), reply.(*kringv1.ScanResponse)) {
			keys.Add(int64(len(resp.GetItems())))
		}
		return err
	}
	cl := v.client(grpc.WithChainUnaryInterceptor(observe))
	v.healthy()
	const users = 100
	var all []string
	var ops []client.Op
	for i := range 10 * users {
		all = append(all, fmt.Sprintf("user/%03d", i))
		ops = append(ops, client.Op{Kind: client.OpPut, Key: []byte(all[i])})
	}
	for _, r := range cl.Batch(t.Context(), ops) {
		require.NoError(t, r.Err)
	}
	var callers sync.WaitGroup
	budget := admission.NewBudget(1 << 20)
	for user := range users {
		callers.Go(func() {
			ctx, prefix, atGateway := t.Context(), fmt.Sprintf("user/%02d", user), user%2 == 0
			if atGateway {
				ctx = admission.WithReadAhead(ctx, budget)
			}
			got, err := list(ctx, cl, client.Range{Prefix: []byte(prefix), Values: atGateway})
			assert.NoError(t, err)
			assert.Equal(t, with(all, prefix), got)
		})
	}
	callers.Wait()
	require.Zero(t, budget.Used())
	require.Less(t, requests.Load(), int64(users))

	shared.Store(0)
	keys.Store(0)
	got, err := list(t.Context(), cl, client.Range{Limit: 100})
	require.NoError(t, err)
	require.Equal(t, all[:100], got)
	require.Less(t, keys.Load(), int64(200), "each node returns about its share")
	require.Positive(t, shared.Load())
}

func TestASharedRequestChecksTheRightsOfEachListing(t *testing.T) {
	c := newCluster(t, 1, ring.Settings{Partitions: 1, Replicas: 1, MinInSync: 1})
	cl := c.client()
	mustPut(t, cl, "public/a", "v")
	mustPut(t, cl, "secret/a", "v")
	tokens := new(Node)
	access.Learn(&tokens.accessList, &kringv1.HeartbeatResponse{Access: &kringv1.AccessList{
		Version: 1, Tokens: []*kringv1.Token{{Name: "anonymous", Read: [][]byte{[]byte("public/")}}},
	}})
	ctx, err := tokens.checkToken(t.Context(), "", 0)
	require.NoError(t, err)
	public := &kringv1.ScanRequest_Listing{From: []byte("public/"), To: []byte("public0")}
	req := &kringv1.ScanRequest{
		Partitions: []*kringv1.ScanRequest_Partition{{Epoch: uint64(c.coordinator.current().Partitions[0].Epoch)}},
		From:       public.From, To: public.To, Listings: []*kringv1.ScanRequest_Listing{{From: []byte("secret/")}, public},
	}
	resp, err := c.members[0].node.Scan(ctx, req)
	require.NoError(t, err)
	require.True(t, resp.Listings[0].Alone)
	require.Empty(t, resp.Listings[0].Items)
	require.Len(t, resp.Listings[1].Items, 1)

	req.Listings = slices.Repeat(req.Listings, maxListings)
	_, err = c.members[0].node.Scan(ctx, req)
	require.Equal(t, kverr.BadRequest, kverr.CodeOf(kverr.FromGRPC(err)))
}
