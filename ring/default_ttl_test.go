package ring

import (
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTheLongestPrefixHasTheDefaultTTL(t *testing.T) {
	long := strings.Repeat("\xff", MaxDefaultTTLPrefixBytes)
	d, err := NewDefaultTTLs([]DefaultTTL{{"c/keep/", 0}, {"c/", 7}, {"c/keep/short", 1}, {long, 9}})
	require.NoError(t, err)
	require.NoError(t, d.Validate())
	for key, millis := range map[string]uint64{"c": 0, "c/": 7, "c/z": 7, "c/keep/1": 0, "c/keep/short1": 1, "d": 0, long: 9} {
		require.Equal(t, millis, d.MillisOf([]byte(key)), key)
	}
	require.Zero(t, testing.AllocsPerRun(10, func() { d.MillisOf([]byte("c/z")) }))
}

func TestInvalidDefaultTTLs(t *testing.T) {
	var many []DefaultTTL
	for i := range MaxDefaultTTLs + 1 {
		many = append(many, DefaultTTL{strconv.Itoa(i), 1})
	}
	for _, rules := range [][]DefaultTTL{{{"", 1}}, {{strings.Repeat("a", 256), 1}}, {{"a", 1}, {"a", 2}}, many} {
		_, err := NewDefaultTTLs(rules)
		require.Error(t, err)
	}
}

func FuzzDefaultTTLs(f *testing.F) {
	f.Add("\x01a\x00\x00\x00\x00\x00\x00\x00\x01")
	f.Add("\xff")
	f.Fuzz(func(t *testing.T, text string) {
		d, bytes := DefaultTTLs(text), 0
		for r := range d.All() {
			bytes += 1 + len(r.Prefix) + millisBytes
		}
		require.True(t, bytes == len(text) || d.Validate() != nil, "bytes that belong to no rule are damage")
	})
}
