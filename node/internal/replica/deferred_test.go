package replica

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// releasedTo starts a handover from n1 to n2. next sends the resulting configuration to nodes. No node knows it before.
func releasedTo(r *rig) (next func(nodes ...int)) {
	r.nodes[0].core.Step(r.now, &Release{Epoch: 1, To: r.nodes[1].replica})
	r.settle()
	config := r.of(2, []int{1, 0, 2}, nil)
	config.Released = true
	return func(nodes ...int) {
		r.configure(config, nodes...)
		r.settle()
	}
}

func TestRequestsWaitForAHandover(t *testing.T) {
	r := openedWithMinInSync(t)
	r.pass(time.Second)
	configure := releasedTo(r)
	r.put(0, "old", "a", 1, nil)
	require.Equal(t, "waits", r.get(0, "read-old", 1))
	// The senders of these requests know the new configuration before n2 does.
	r.put(1, "new", "a", 2, nil)
	require.Equal(t, "waits", r.get(1, "read-new", 2))
	r.settle()
	require.Empty(t, r.told(0)+r.told(1))
	require.Equal(t, 2, r.nodes[0].core.deferredCount)

	configure(1)
	require.Equal(t, "read-new: unavailable; new: ok version 3", r.told(1), "taken as soon as it is open; what was read before is not told")
	configure(0)
	require.Equal(t, "old: not primary, epoch 2; read-old: not primary, epoch 2", r.told(0))
	require.Zero(t, r.nodes[0].core.deferredCount+r.nodes[1].core.deferredCount)
}

func TestRequestsDoNotWaitForLong(t *testing.T) {
	r := openedWithMinInSync(t)
	r.pass(time.Second)
	r.put(1, "ahead", "a", 7, nil)
	require.Equal(t, "waits", r.get(1, "read", 7))
	short := &Read{Token: "short", Epoch: 7, Deadline: r.now.add(deferTimeout / 2), ReadAt: r.now}
	r.nodes[1].core.Step(r.now, short)
	r.pass(deferTimeout / 2)
	require.Equal(t, "short: not primary", r.told(1))
	r.pass(deferTimeout/2 + tickEvery)
	require.Equal(t, "ahead: not primary; read: not primary", r.told(1))
	require.Zero(t, r.nodes[1].core.deferredCount)
	r.pass(2 * tickEvery)
	require.False(t, r.nodes[1].core.partitions[0].inActiveList, "nothing is looked at any more")
}

func TestRequestsThatWaitAreBounded(t *testing.T) {
	r := openedWithMinInSync(t)
	r.pass(time.Second)
	releasedTo(r)
	for i := range maxDeferredRequests {
		require.Equal(t, "waits", r.get(0, fmt.Sprint(i), 1))
	}
	require.Equal(t, "unavailable", r.get(0, "too many", 1))
}

// TestRequestsDoNotWaitForWhatTakesLong checks that requests are refused while a new primary waits for leases to
// expire.
func TestRequestsDoNotWaitForWhatTakesLong(t *testing.T) {
	r := openedWithMinInSync(t)
	r.pass(time.Second)
	r.configure(r.of(2, []int{1, 0, 2}, nil)) // a promotion: n1 may not know of it and still answer reads
	r.settle()
	r.roles("follower opening follower")
	require.Equal(t, "unavailable", r.get(1, "g", 2))
	require.Equal(t, "not primary, epoch 2", r.get(0, "g", 1), "it is known who leads")
}
