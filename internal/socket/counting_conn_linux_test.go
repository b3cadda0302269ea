package socket

import (
	"io"
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/await"
)

func TestQuietIsTheWaitForThePeer(t *testing.T) {
	const long = 30 * time.Millisecond
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer l.Close()
	peer, err := net.Dial("tcp", l.Addr().String())
	require.NoError(t, err)
	defer peer.Close()
	raw, err := l.Accept()
	require.NoError(t, err)
	defer raw.Close()
	c := CountReads(raw)
	await.Until(t, "a silent peer to count", func() bool { return IdleTime(c) >= long })
	require.Less(t, IdleTime(c), time.Hour)

	_, err = io.WriteString(peer, "a")
	require.NoError(t, err)
	await.Until(t, "the data to arrive", func() bool { return Readable(TCPConnOf(c)) })
	require.Zero(t, IdleTime(c), "the data is unread")
	_, err = c.Read(make([]byte, 8))
	require.NoError(t, err)
	require.Zero(t, IdleTime(c), "the reader works on the data")

	ended := make(chan struct{})
	go func() {
		defer close(ended)
		_, err := c.Read(make([]byte, 8))
		assert.ErrorIs(t, err, io.EOF)
	}()
	await.Until(t, "the reader to wait", func() bool { return IdleTime(c) > 0 })
	require.GreaterOrEqual(t, IdleTime(c), long, "a peer that sends single bytes gains no time")
	require.NoError(t, peer.Close())
	<-ended
}
