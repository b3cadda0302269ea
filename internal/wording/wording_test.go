package wording

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestWording(t *testing.T) {
	require.Equal(t, []string{"1 node", "0 nodes"}, []string{Plural(1, "node"), Plural(0, "node")})
	require.Equal(t, []string{"1 copy", "2 copies", "2 keys"},
		[]string{Plural(1, "copy"), Plural(uint32(2), "copy"), Plural(uint64(2), "key")})
	require.Equal(t, []string{"1023 B", "1.5 KiB", "16.0 EiB"}, []string{Size(1023), Size(1536), Size(1<<64 - 1)})
	require.Equal(t, []string{"a/b", "''", `'it'\''s'`}, []string{ShellWord("a/b"), ShellWord(""), ShellWord("it's")})
}
