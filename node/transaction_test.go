package node

import (
	"fmt"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/kringdb/kring/proto/codec"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/client"
)

var transactional = ring.Settings{Partitions: 16, Replicas: 3, MinInSync: 2}

func TestTransaction(t *testing.T) {
	c := newCluster(t, 3, transactional)
	cl := c.client()
	ctx := t.Context()
	state, total, old := []byte("{order}state"), []byte("{order}total"), []byte("{order}old")
	_, err := cl.Put(ctx, old, []byte("x"))
	require.NoError(t, err)

	attributes := client.Attributes{ContentType: "text/plain"}
	done, err := cl.Atomic(ctx, []client.Op{
		{Key: state, Value: []byte("paid"), Options: []client.Option{client.IfVersion(0), client.WithAttributes(attributes)}},
		{Key: total, Value: []byte("12"), Options: []client.Option{client.TTL(time.Hour)}},
		{Kind: client.OpDelete, Key: old},
	})
	require.NoError(t, err)
	version := done[0].Version
	require.Equal(t, []uint64{version, version, version}, []uint64{done[0].Version, done[1].Version, done[2].Version})

	read, err := cl.Atomic(ctx, []client.Op{{Kind: client.OpGet, Key: state}, {Kind: client.OpGet, Key: total}, {Kind: client.OpGet, Key: old}})
	require.NoError(t, err)
	require.Equal(t, "paid", string(read[0].Value.Value))
	require.Equal(t, attributes, read[0].Attributes)
	require.Equal(t, version, read[0].Version)
	require.Equal(t, "12", string(read[1].Value.Value))
	require.InDelta(t, time.Hour, read[1].TTL, float64(time.Minute))
	require.ErrorIs(t, read[2].Err, client.ErrNotFound)

	// One condition that does not hold prevents all changes. The results show the current versions.
	failed, err := cl.Atomic(ctx, []client.Op{
		{Key: total, Value: []byte("13")},
		{Kind: client.OpCheck, Key: state, Options: []client.Option{client.IfVersion(version)}},
		{Kind: client.OpCheck, Key: old, Options: []client.Option{client.If(client.Condition{IfExists: true})}},
	})
	require.ErrorIs(t, err, client.ErrPreconditionFailed)
	require.ErrorContains(t, err, "{order}old")
	require.NoError(t, failed[1].Err)
	require.Equal(t, version, failed[1].Version)
	require.ErrorIs(t, failed[2].Err, client.ErrPreconditionFailed)
	value, err := cl.Get(ctx, total)
	require.NoError(t, err)
	require.Equal(t, "12", string(value.Value))

	// A transaction of checks alone changes nothing either.
	_, err = cl.Atomic(ctx, []client.Op{{Kind: client.OpCheck, Key: state, Options: []client.Option{client.IfVersion(version)}}})
	require.NoError(t, err)
	same, err := cl.Get(ctx, state)
	require.NoError(t, err)
	require.Equal(t, version, same.Version)

	// A repeat with the same ID gets the first answer.
	var versions []uint64
	for range 2 {
		r, err := cl.Atomic(ctx, []client.Op{{Key: state, Value: []byte("sent")}, {Key: total, Value: []byte("1")}}, client.Once("ship-7"))
		require.NoError(t, err)
		versions = append(versions, r[0].Version)
	}
	require.Equal(t, versions[0], versions[1])
	_, err = cl.Atomic(ctx, []client.Op{{Key: state, Value: []byte("lost")}, {Key: total, Value: []byte("1")}}, client.Once("ship-7"))
	require.Equal(t, kverr.IdempotencyMismatch, kverr.CodeOf(err))
}

func TestTransactionsThatAreRefused(t *testing.T) {
	c := newCluster(t, 3, transactional)
	cl := c.client()
	a, b := []byte("{t}a"), []byte("{t}b")
	large := make([]byte, client.MaxAtomicBytes)
	for want, ops := range map[kverr.Code][][]client.Op{
		kverr.ValueTooLarge: {{{Key: a, Value: large}}},
		kverr.KeyTooLong:    {{{Key: make([]byte, ring.MaxKeyBytes+1)}}},
		kverr.BadRequest: {
			{}, make([]client.Op, client.MaxAtomicOps+1), {{}}, {{Key: a}, {Key: a}}, {{Key: a}, {Kind: client.OpGet, Key: b}},
			{{Kind: client.OpCheck, Key: a}}, {{Kind: client.OpGetAndTouch, Key: a}},
			{{Key: a, Options: []client.Option{client.Once("x")}}}, {{Key: a, Options: []client.Option{client.TTL(-1)}}},
			{{Kind: client.OpGet, Key: a, Options: []client.Option{client.IfVersion(1)}}},
		},
	} {
		for _, list := range ops {
			_, err := cl.Atomic(t.Context(), list)
			require.Equal(t, want, kverr.CodeOf(err), "%.200v: %v", list, err)
		}
	}
	_, err := cl.Atomic(t.Context(), []client.Op{{Key: a}}, client.IfVersion(1))
	require.Equal(t, kverr.BadRequest, kverr.CodeOf(err))

	// Nodes check what arrives over the protocol, too.
	conn, err := grpc.NewClient(c.members[0].node.cfg.Listener.Addr().String(),
		append(codec.DialOptions(), grpc.WithTransportCredentials(insecure.NewCredentials()))...)
	require.NoError(t, err)
	defer func() { require.NoError(t, conn.Close()) }()
	part := func(op kringv1.Op, key string) *kringv1.Request_Part {
		return &kringv1.Request_Part{Op: op, Key: []byte(key)}
	}
	put, get := kringv1.Op_OP_PUT, kringv1.Op_OP_GET
	for i, parts := range [][]*kringv1.Request_Part{
		nil, make([]*kringv1.Request_Part, 129), {part(put, "{t}a"), part(put, "{t}a")}, {part(put, "{t}a"), part(get, "{t}b")},
		{part(put, "{t}a"), part(put, "elsewhere")}, {part(put, "")}, {part(kringv1.Op_OP_UNSPECIFIED, "{t}a")},
		{part(kringv1.Op_OP_INCREMENT, "{t}a")}, {{Op: get, Key: a, Value: b}}, {{Op: get, Key: a, Condition: &kringv1.Condition{IfExists: true}}},
		{part(put, "{t}a")}, // without a request ID
	} {
		for j := range parts {
			if parts[j] == nil {
				parts[j] = part(put, strconv.Itoa(j))
			}
		}
		resp, err := kringv1.NewDataServiceClient(conn).Single(t.Context(), &kringv1.Request{
			Op: kringv1.Op_OP_TRANSACT, Key: a, Partition: uint32(ring.PartitionOf(a, 16)), Parts: parts,
		})
		require.NoError(t, err)
		require.Contains(t, []kverr.Code{kverr.BadRequest, kverr.DifferentTags, kverr.KeyTooLong}, resp.GetCode(), "case %d: %v", i, resp)
	}
}

// TestTransfers moves amounts between accounts while nodes stop and start. Every read finds the same total.
func TestTransfers(t *testing.T) {
	c := newCluster(t, 3, transactional)
	cl := c.client()
	const accounts, each = 5, 100
	var gets, puts []client.Op
	for i := range accounts {
		key := fmt.Appendf(nil, "{bank}%d", i)
		gets = append(gets, client.Op{Kind: client.OpGet, Key: key})
		puts = append(puts, client.Op{Key: key, Value: strconv.AppendInt(nil, each, 10)})
	}
	_, err := cl.Atomic(t.Context(), puts)
	require.NoError(t, err)

	var workers sync.WaitGroup
	moved := make(chan struct{}, 600)
	for w := range 4 {
		workers.Go(func() {
			for i := range 150 {
				from, to := (w+i)%accounts, (w+2*i+1)%accounts
				if from == to {
					moved <- struct{}{}
					continue
				}
				read, err := cl.Atomic(t.Context(), gets)
				if err != nil {
					t.Error(err)
					return
				}
				total, balance := 0, make([]int, accounts)
				for j := range read {
					if balance[j], err = strconv.Atoi(string(read[j].Value.Value)); err != nil {
						t.Error(err)
					}
					total += balance[j]
				}
				if total != accounts*each {
					t.Errorf("%v is %d in total", balance, total)
					return
				}
				_, err = cl.Atomic(t.Context(), []client.Op{
					{Key: gets[from].Key, Value: strconv.AppendInt(nil, int64(balance[from]-1), 10), Options: []client.Option{client.IfVersion(read[from].Version)}},
					{Key: gets[to].Key, Value: strconv.AppendInt(nil, int64(balance[to]+1), 10), Options: []client.Option{client.IfVersion(read[to].Version)}},
				})
				if err != nil && kverr.CodeOf(err) != kverr.PreconditionFailed && kverr.CodeOf(err) != kverr.OutcomeUnknown {
					t.Error(err)
					return
				}
				moved <- struct{}{}
			}
		})
	}
	for i := range 600 {
		<-moved
		if i%200 == 100 {
			m := c.members[i/200]
			c.kill(m)
			c.start(m)
		}
	}
	workers.Wait()
}
