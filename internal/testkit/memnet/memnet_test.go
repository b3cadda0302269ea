package memnet

import (
	"context"
	"io"
	"net"
	"net/netip"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

var left, right = netip.MustParseAddr("127.1.0.1"), netip.MustParseAddr("127.1.0.2")

func connected(t *testing.T, n *Network) (server *Host, here, there net.Conn) {
	server = n.Host(right)
	l, err := server.Listen("127.1.0.2:1")
	require.NoError(t, err)
	here, err = n.Host(left).Dial(t.Context(), l.Addr().String())
	require.NoError(t, err)
	there, err = l.Accept()
	require.NoError(t, err)
	return server, here, there
}

// arrives sends a byte, and returns the error of a read that waits for a second.
func arrives(t *testing.T, from, to net.Conn) error {
	_, err := from.Write([]byte{1})
	require.NoError(t, err)
	require.NoError(t, to.SetReadDeadline(time.Now().Add(time.Second)))
	_, err = to.Read(make([]byte, 1))
	return err
}

func TestCutsHoldOneDirectionUntilAllAreHealed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := New(time.Millisecond)
		_, here, there := connected(t, n)
		first, second := n.Cut(left, right), n.Cut(left, right)
		require.NoError(t, arrives(t, there, here))
		first()
		require.ErrorIs(t, arrives(t, here, there), os.ErrDeadlineExceeded)
		second()
		require.NoError(t, arrives(t, here, there))
		require.Equal(t, Traffic{Writes: 3, Bytes: 3}, n.Traffic())
	})
}

func TestAnEndedHostClosesAndRefuses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := New(time.Millisecond)
		server, here, _ := connected(t, n)
		server.End()
		_, err := here.Read(make([]byte, 1))
		require.ErrorIs(t, err, io.EOF)
		_, err = n.Host(left).Dial(t.Context(), "127.1.0.2:1")
		require.ErrorIs(t, err, syscall.ECONNREFUSED)

		n.Isolate(right)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, err = n.Host(left).Dial(ctx, "127.1.0.2:1")
		require.ErrorIs(t, err, context.DeadlineExceeded, "a machine without power refuses nothing")
	})
}
