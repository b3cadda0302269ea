package replica

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/ring"
)

// expired returns a rig with this many expired keys, and the event by which the caller reports them.
func expired(t *testing.T, keys int) (r *rig, ev *Expire) {
	r = opened(t)
	c := r.nodes[0].core
	ev = &Expire{}
	for i := range keys {
		key := fmt.Appendf(nil, "%03d", i)
		c.Step(r.now, &Propose{
			Token: "w", Epoch: c.partitions[0].config.Epoch, Deadline: r.now.add(time.Hour),
			Entry: &entry.Entry{Op: entry.OpPut, Key: key, Attributes: entry.Attributes{ExpiresMillis: 1}},
		})
		ev.Keys = append(ev.Keys, Expiring{Key: key, Millis: 1})
	}
	r.settle()
	require.Equal(t, c.partitions[0].lastSeq, c.partitions[0].applied)
	return r, ev
}

// TestExpiryReadsInTheBackground checks that the core uses what the caller has read, if no entry was applied since.
// Otherwise it has the keys read again.
func TestExpiryReadsInTheBackground(t *testing.T) {
	for _, outdated := range []bool{false, true} {
		r, ev := expired(t, 100)
		c := r.nodes[0].core
		c.loader.async = true
		p := c.partitions[0]
		due, _ := c.ExpiryDue(16)
		require.Equal(t, []ring.PartitionID{0}, due)
		ev.Mark = p.applying
		if outdated {
			ev.Mark--
		}
		before := p.lastSeq
		c.Step(r.now, ev)
		require.Equal(t, outdated, len(c.Out.Loads) > 0)
		require.Equal(t, outdated, p.lastSeq == before)
		for _, l := range c.Out.Loads {
			l.Run(r.nodes[0].disk)
			c.Step(r.now, l)
		}
		require.EqualValues(t, 100, p.lastSeq-before)
		require.Empty(t, p.pins)
		due, _ = c.ExpiryDue(16)
		require.Empty(t, due, "not before what was logged is applied")
	}
}

// TestExpiryLeavesRoomForClients checks that background expiry leaves half of a partition's queue to clients.
func TestExpiryLeavesRoomForClients(t *testing.T) {
	r, ev := expired(t, 100)
	c := r.nodes[0].core
	p := c.partitions[0]
	c.cfg.MaxTail = 60
	ev.Mark = p.applying
	before := p.lastSeq
	c.Step(r.now, ev)
	require.EqualValues(t, 30, p.lastSeq-before)
}

// keptDisk is a disk that returns the same stored answer for every idempotency key.
type keptDisk struct {
	Disk
	kept Kept
}

func (d keptDisk) Kept(ring.PartitionID, []byte) (Kept, bool, error) { return d.kept, true, nil }

// TestHybridTimeDecidesNoExpiry starts with a primary whose clock is hours ahead. Its hybrid time gets into the logs of
// all replicas. The next primary must still measure TTLs, and the ages of requests and stored answers, by its own
// clock.
func TestHybridTimeDecidesNoExpiry(t *testing.T) {
	const now, hours = 1_700_000_000_000, 8 * 3600 * 1000
	r := opened(t)
	for _, n := range r.nodes {
		n.core.clock = func(at Time) uint64 { return now + uint64(at/1e6) }
	}
	ttl := func(i int, token string, epoch ring.Epoch, millis uint64) {
		r.nodes[i].core.Step(r.now, &Propose{
			Token: token, Epoch: epoch, Deadline: r.now.add(5 * time.Second), TTLMillis: millis,
			Entry: &entry.Entry{Op: entry.OpPut, Key: []byte(token), Value: []byte("1"), Request: testRequest(uint64(len(token))), Attempt: 1},
		})
		r.settle()
	}
	read := func(i int, key string, epoch ring.Epoch) *Read {
		v, ok := r.nodes[i].disk.read(0, []byte(key))
		require.True(t, ok)
		ev := &Read{Token: "read " + key, Epoch: epoch, Deadline: r.now.add(time.Second), ReadAt: r.now, Key: []byte(key), ExpiresMillis: v.expires}
		r.nodes[i].core.Step(r.now, ev)
		return ev
	}
	ttl(0, "session", 1, 3_600_000)
	r.nodes[0].core.partitions[0].hybridTime = (now + hours) << 16
	ttl(0, "poison", 1, 0)
	r.configure(r.partition(2, 1))
	r.pass(2 * time.Second)
	r.roles("follower primary follower")
	require.GreaterOrEqual(t, r.nodes[1].core.partitions[0].hybridTime>>16, uint64(now+hours))

	require.Equal(t, ReadAllowed, read(1, "session", 2).Result)
	ttl(1, "lock", 2, 2000)
	require.LessOrEqual(t, read(1, "lock", 2).TTLMillis, uint64(2000))
	_, found := r.nodes[1].core.partitions[0].requests.find(r.now, testRequest(uint64(len("session"))))
	require.True(t, found, "of two seconds ago")

	c := r.nodes[1].core
	c.loader.disk = keptDisk{c.disk, Kept{Version: 2, Millis: c.nowMillis() - entry.AnswersKeptMillis/2, Hash: []byte("hash one")}}
	r.told(1)
	r.once(1, "again", "a", "hash one", 2)
	r.settle()
	require.Equal(t, "again: ok version 2", r.told(1))
	r.pass(3 * time.Second)
	require.Equal(t, ReadWaits, read(1, "lock", 2).Result, "it is past its expiry")
	r.settle()
	require.NotContains(t, r.nodes[1].disk.state[0].values, "lock")
}
