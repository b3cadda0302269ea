package store_test

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// TestAccess checks that the list of tokens survives restarts, and that a damaged list is not used.
func TestAccess(t *testing.T) {
	fs := stopped(t)
	s, err := reopen(fs)
	require.NoError(t, err)
	list, err := s.Access()
	require.NoError(t, err)
	require.Nil(t, list, "nothing was stored yet")
	require.NoError(t, s.KeepAccess([]byte("first")))
	require.NoError(t, s.KeepAccess([]byte("second\n")))
	require.NoError(t, s.Close())

	s, err = reopen(fs)
	require.NoError(t, err)
	list, err = s.Access()
	require.NoError(t, err)
	require.Equal(t, "second\n", string(list))

	path := fs.PathJoin("node", "ACCESS")
	bad := readFile(t, fs, path)
	bad[len(bad)/2] ^= 1
	writeFile(t, fs, path, bad)
	_, err = s.Access()
	require.ErrorContains(t, err, "ACCESS")
	require.NoError(t, s.Close())
	s, err = reopen(fs)
	require.NoError(t, err, "a node starts without the list")
	require.NoError(t, s.Close())
}
