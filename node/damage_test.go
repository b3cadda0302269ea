package node

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/internal/testkit/bubble"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/concern"
)

var threeCopies = ring.Settings{Replicas: 3, MinInSync: 2}

// fillPartition writes keys of one partition, and returns them when their log is gone.
func (f *fragile) fillPartition(count, valueBytes int) (keys []string) {
	for i := range count {
		keys = append(keys, fmt.Sprintf("{one}%03d", i))
		f.put(keys[i], f.noise(valueBytes))
	}
	for range 20 { // more than a segment
		f.put("filler", f.noise(fragileLarge))
	}
	f.age()
	synctest.Wait()
	return keys
}

// TestCopiesCompleteEachOther damages each copy of one partition, in other keys.
func TestCopiesCompleteEachOther(t *testing.T) {
	for suffix, valueBytes := range map[string]int{".val": fragileLarge, ".sst": 1000} {
		t.Run(suffix, func(t *testing.T) {
			bubble.Run(t, func(t *testing.T) {
				f := newFragile(t, 1, 3, threeCopies)
				keys := f.fillPartition(60, valueBytes)
				before := f.coordinator.current().Version
				for i, m := range f.members {
					f.flipValue(m, keys[10+20*i], suffix)
				}
				f.client.Check(t.Context(), true)
				f.requireAnswers()
				for _, m := range f.members {
					state := f.requireIntact(m, func() {})
					require.EqualValues(t, 1, state.GetRepaired())
					require.Less(t, state.GetRepairBytes(), uint64(10_000))
					f.requireStore(m)
				}
				require.Equal(t, before, f.coordinator.current().Version, "no copy has left an in-sync set")
			})
		})
	}
}

// A copy that moves away during a check gets no more entries, so no replica can be compared with it. That is no finding.
func TestCheckSkipsACopyThatMovesAway(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		f := newFragile(t, 1, 3, threeCopies)
		f.lead(f.members[0])
		keys, out := f.fillPartition(10, 100), f.members[2]
		f.fabric.setCut("coordinator", string(out.id), true)
		f.coordinator.decide(t, ring.PartitionOf([]byte(keys[0]), fragilePartitions), func(p *ring.Partition) { *p = without(*p, out.node.self()) })
		f.put(keys[0], f.noise(100))
		f.requireIntact(out, func() {
			<-time.After(2 * time.Second) // it has begun to compare
			f.fabric.setCut("coordinator", string(out.id), false)
		})
	})
}

// TestAReadRepairsTheLog: a new value is in the log, which the next start reads.
func TestAReadRepairsTheLog(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		f := newFragile(t, 1, 3, threeCopies)
		m := f.members[0]
		f.lead(m)
		f.put("new", f.noise(fragileLarge))
		f.flipValue(m, "new", ".log")
		f.requireAnswers()
		await.Until(t, "the value and its segment are repaired", func() bool { return m.node.repairer.Damage().Repaired == 2 })
		before := m.node.self()
		f.powerCut(m, f.rng)
		f.start(m)
		require.Equal(t, before, m.node.self())
	})
}

func (f *fragile) concerns(m *member, kind concern.Kind) (found []*kringv1.Concern) {
	for _, c := range f.coordinator.nextBeat(f.t, m).GetConcerns() {
		if c.GetKind() == string(kind) {
			found = append(found, c)
		}
	}
	return found
}

// TestLostValue damages two values on all replicas. Only their keys may fail, also after a move.
func TestLostValue(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		f := newFragile(t, 1, 3, threeCopies)
		lost := f.fillPartition(20, fragileLarge)[3:5]
		for _, m := range f.members {
			f.flipValue(m, lost[0], ".val")
			f.flipValue(m, lost[1], ".val")
		}
		f.wipe(f.members[2])
		f.healthy()
		for _, m := range f.members {
			f.lead(m)
			for key, want := range f.want {
				got, err := f.client.Get(t.Context(), []byte(key))
				if key == lost[0] || key == lost[1] {
					require.Equal(t, kverr.Corrupt, kverr.CodeOf(err), "%v", err)
					require.ErrorContains(t, err, key+`" is damaged, and no replica has an intact copy`)
					continue
				}
				require.NoError(t, err)
				require.Equal(t, want, got.Value)
			}
			require.Equal(t, [][]byte{[]byte(lost[0]), []byte(lost[1])}, f.check(m, func() {}).GetLostKeys())
			require.Contains(t, f.concerns(m, concern.ValuesLost)[0].GetReason(), lost[1])
		}

		f.put(lost[0], []byte("new"))
		_, err := f.client.Delete(t.Context(), []byte(lost[1]))
		require.NoError(t, err)
		f.want[lost[1]] = nil
		f.requireAnswers()
		for _, m := range f.members {
			await.Until(t, "the node forgets the keys", func() bool { return len(f.concerns(m, concern.ValuesLost)) == 0 })
			f.requireIntact(m, func() {})
		}
	})
}

// TestTheOnlyIntactValueIsOnANodeThatIsDown: the key is unavailable, not lost.
func TestTheOnlyIntactValueIsOnANodeThatIsDown(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		f := newFragile(t, 1, 2, ring.Settings{Replicas: 2, MinInSync: 2})
		key, m := f.fillPartition(20, fragileLarge)[3], f.members[0]
		f.flipValue(m, key, ".val")
		f.kill(f.members[1])
		state := f.check(m, func() {})
		require.Contains(t, state.GetDamage(), key)
		require.Zero(t, state.GetLostValues())
		require.Len(t, f.concerns(m, concern.Damaged), 1)

		f.start(f.members[1])
		await.Until(t, "the value is repaired", func() bool { return len(f.concerns(m, concern.Damaged)) == 0 })
		f.requireStore(m)
	})
}
