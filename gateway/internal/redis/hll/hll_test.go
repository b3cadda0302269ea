package hll

import (
	"math"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

const (
	sparseHeader = "HYLL\x01\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x80"
	denseHeader  = "HYLL\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x80"
)

func TestCountStaysNearTheTruth(t *testing.T) {
	var c Counter
	require.Zero(t, c.Count())
	for n, next := 1, 1; n <= 1<<20; n++ {
		c.Add(strconv.Itoa(n))
		if n == next {
			require.InEpsilon(t, n, c.Count(), 0.025)
			require.Equal(t, n > 1024, len(c.Encode("")) == denseBytes, "%d elements", n)
			next *= 2
		}
	}
}

func TestSparseEncoding(t *testing.T) {
	var c Counter
	require.Equal(t, sparseHeader+"\x7f\xff", string(c.Encode("")))
	copy(c.registers[64:], []uint8{1, 1, 1, 1, 1, 32})
	c.registers[135] = 2
	require.Equal(t, sparseHeader+"\x3f\x83\x80\xfc\x40\x40\x84\x7f\x77", string(c.Encode("")))
	c.registers[0] = 33
	require.Len(t, c.Encode(""), denseBytes)
}

func TestInvalidCounters(t *testing.T) {
	for stored, want := range map[string]error{
		"": ErrNotHLL, sparseHeader[:15]: ErrNotHLL, "X" + sparseHeader[1:] + "\x7f\xff": ErrNotHLL,
		"HYLL\x02" + sparseHeader[5:] + "\x7f\xff": ErrNotHLL, denseHeader + "\x7f\xff": ErrNotHLL,
		sparseHeader: ErrDamaged, sparseHeader + "\x7f": ErrDamaged, sparseHeader + "\x7f\xfe": ErrDamaged,
		sparseHeader + "\x7f\xfe\x81": ErrDamaged, sparseHeader + "\x7f\xff\x00": ErrDamaged,
	} {
		require.Equal(t, want, new(Counter).Merge(stored), "%q", stored)
	}
	var full Counter
	require.NoError(t, full.Merge(denseHeader+strings.Repeat("\xff", denseBytes-headerBytes)))
	require.EqualValues(t, math.MaxInt64, full.Count())
}

// FuzzMerge reads any string. A valid one must keep its registers through Encode.
func FuzzMerge(f *testing.F) {
	f.Add(sparseHeader + "\x3f\x83\x80\xfc\x40\x40\x84\x7f\x77")
	f.Add(denseHeader + strings.Repeat("\x01\x23\xcd", registerCount/4))
	f.Fuzz(func(t *testing.T, stored string) {
		var c, again Counter
		if c.Merge(stored) != nil {
			return
		}
		count := c.Count()
		encoded := WithCount(string(c.Encode(stored)), count)
		require.NoError(t, again.Merge(encoded))
		require.True(t, c.registers == again.registers)
		cached, current, err := CachedCount(encoded)
		require.Equal(t, []any{count, true, nil}, []any{cached, current, err})
	})
}
