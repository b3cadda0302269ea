package socket

import (
	"net"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestCapacityEndsWhenDataWaits(t *testing.T) {
	listener, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer listener.Close()
	conn, err := new(net.Dialer).DialContext(t.Context(), "tcp", listener.Addr().String())
	require.NoError(t, err)
	defer conn.Close()
	require.Positive(t, Capacity(TCPConnOf(conn), time.Second))
	require.Zero(t, Capacity(nil, time.Second))

	for tries := 0; Capacity(TCPConnOf(conn), time.Second) > 0; tries++ { // the peer never reads
		require.Less(t, tries, 100)
		require.NoError(t, conn.SetWriteDeadline(time.Now().Add(10*time.Millisecond)))
		if _, err := conn.Write(make([]byte, 1<<20)); err != nil {
			require.ErrorIs(t, err, os.ErrDeadlineExceeded)
		}
	}
}
