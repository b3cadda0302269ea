package store_test

import (
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/node/store/storetest"
	"github.com/kringdb/kring/ring"
)

func (l *large) measure(maxWork int) (bytes uint64, work int) {
	l.t.Helper()
	bytes, work, err := l.Store.(interface {
		MeasureCopy(ring.PartitionID, int) (uint64, int, error)
	}).MeasureCopy(5, maxWork)
	require.NoError(l.t, err)
	return bytes, work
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
				bytes, _ := l.measure(1 << 20)
				require.InEpsilon(t, values*len(value), bytes, 0.1, when)
			}
			for range 3 {
				for i := range keys {
					l.put(largeKey(i), value)
				}
				check(keys, "before a flush")
				require.NoError(t, l.Flush())
				check(keys, "after a flush")
			}
			for i := range keys / 2 {
				l.put(largeKey(i), "")
			}
			check(keys/2, "after half of the values were emptied")
		})
	}
}

func TestMeasureCopyExtrapolates(t *testing.T) {
	l := newLarge(t, largeOptions(vfs.NewMem()))
	for i := range 1000 {
		l.put(largeKey(i), storetest.Noise(uint64(i), 200))
	}
	require.NoError(t, l.Flush())
	exact, all := l.measure(1 << 30)
	bytes, work := l.measure(all / 4)
	require.Less(t, work, all/2)
	require.InEpsilon(t, exact, bytes, 0.3)
}
