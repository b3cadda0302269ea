package store_test

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/slowtest"
	"github.com/kringdb/kring/node/store"
	"github.com/kringdb/kring/node/store/storetest"
)

func (l *large) measure(exactBytes uint64) (m store.Measured, turns int) {
	l.t.Helper()
	m, err := l.Store.MeasureCopy(5, exactBytes, func() bool { turns++; return true })
	require.NoError(l.t, err)
	return m, turns
}

// The size of a copy is that of its present values, wherever the store keeps them.
func TestMeasureCopy(t *testing.T) {
	const keys = 20
	for name, value := range map[string]string{
		"in Pebble": storetest.Noise(1, 1500), "compressed": strings.Repeat("a", 1500), "separated": storetest.Noise(1, 16000),
	} {
		t.Run(name, func(t *testing.T) {
			options := largeOptions(vfs.NewMem())
			options.SeparateBytes = 2000
			l := newLarge(t, options)
			check := func(values int, when string) {
				m, _ := l.measure(0)
				require.InEpsilon(t, values*len(value), m.Bytes, 0.1, when)
				require.EqualValues(t, keys, m.Records)
			}
			for range 3 {
				for i := range keys {
					l.put(largeKey(i), value)
				}
				check(keys, "before a flush")
				require.NoError(t, l.Flush())
				check(keys, "after a flush")
			}
			churn := l.Store.Churn(5)
			require.EqualValues(t, 3*keys, churn.Changes)
			require.InEpsilon(t, 3*keys*len(value), churn.Written, 0.1)
			for i := range keys / 2 {
				l.put(largeKey(i), "")
			}
			check(keys/2, "after half of the values were emptied")

			_, err := l.Store.MeasureCopy(5, 0, func() bool { return false })
			require.ErrorIs(t, err, context.Canceled)
		})
	}
}

// Hash tags lie behind the ordinary keys. One compresses well, and the other has few records with large values.
func TestSamplesFindHashTags(t *testing.T) {
	slowtest.Mark(t)
	l := newLarge(t, store.Options{FS: vfs.NewMem(), SeparateBytes: 32 << 10})
	for i := range 1500 {
		l.put(fmt.Sprint("key/", i), storetest.Noise(uint64(i), 16<<10))
		l.put(fmt.Sprint("{text}/", i), strings.Repeat(storetest.Noise(uint64(i), 4<<10), 6))
		if i%30 == 0 {
			l.put(fmt.Sprint("l", i), storetest.Noise(uint64(i), 512<<10))
		}
	}
	require.NoError(t, l.Flush())
	exact, all := l.measure(1 << 30)
	require.InEpsilon(t, 1500*40<<10+50*512<<10, exact.Bytes, 0.01)
	sampled, turns := l.measure(0)
	require.Less(t, turns, all/2)
	require.InEpsilon(t, exact.Bytes, sampled.Bytes, 0.15)
}
