package store

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestMidpointKey(t *testing.T) {
	for _, c := range [][3]string{{"ka", "kc", "ke"}, {"kaz", "kb", "kbz"}, {"k", "k\x01", "k\x02"}, {"k", "k", "k"}} {
		require.Equal(t, c[1], string(midpointKey([]byte(c[0]), []byte(c[2]))))
	}
}
