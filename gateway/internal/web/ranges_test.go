package web

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func FuzzParseRange(f *testing.F) {
	for _, s := range []string{"bytes=0-1", "bytes=-5", "bytes=5-", "bytes=1-0", "bytes=,", "bytes=0-1,3-", "bytes=--1"} {
		f.Add(s, int64(10))
	}
	f.Fuzz(func(t *testing.T, s string, size int64) {
		if size < 0 {
			return
		}
		spans, ok := parseRange(s, size)
		if !ok {
			require.Empty(t, spans)
		}
		for _, p := range spans {
			require.GreaterOrEqual(t, p.start, int64(0))
			require.Positive(t, p.n)
			require.LessOrEqual(t, p.n, size-p.start)
		}
	})
}
