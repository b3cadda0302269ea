package freeport

import (
	"net"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestPortsAreDifferentAndFree(t *testing.T) {
	seen := make(map[int]bool)
	for range 3 {
		ports, err := Find(10)
		require.NoError(t, err)
		for _, p := range ports {
			require.False(t, seen[p], "%d was given out twice", p)
			seen[p] = true
		}
	}
}

func TestPortsInUseAreSkipped(t *testing.T) {
	ports, err := Find(2)
	require.NoError(t, err)
	stream, err := net.Listen("tcp", net.JoinHostPort("127.0.0.1", strconv.Itoa(ports[0])))
	require.NoError(t, err)
	defer stream.Close()
	packets, err := net.ListenPacket("udp", net.JoinHostPort("127.0.0.1", strconv.Itoa(ports[1])))
	require.NoError(t, err)
	defer packets.Close()
	require.False(t, isFree(ports[0]))
	require.False(t, isFree(ports[1]))
	_, err = search(lastPort - firstPort + 2)
	require.ErrorContains(t, err, "are free, not 6001")
}

func TestProcessesShareTheSearch(t *testing.T) {
	path := filepath.Join(t.TempDir(), "ports")
	first, err := openShared(path)
	require.NoError(t, err)
	require.Equal(t, 7, first.read(7), "an empty file")
	require.NoError(t, first.close(firstPort+5))
	second, err := openShared(path)
	require.NoError(t, err)
	require.Equal(t, firstPort+5, second.read(7))
	require.NoError(t, second.close(firstPort-1))
	third, err := openShared(path)
	require.NoError(t, err)
	require.Equal(t, 7, third.read(7), "a port out of range")
	require.NoError(t, third.close(firstPort))
}
