package consensus

import (
	"io"
	"net"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestOnlyLargeCallsGetMoreTime(t *testing.T) {
	for bytes, want := range map[int64]error{100: os.ErrDeadlineExceeded, 1 << 20: nil} {
		synctest.Test(t, func(t *testing.T) {
			near, far := net.Pipe()
			defer near.Close()
			read := make(chan error, 1)
			defer time.AfterFunc(2*time.Second, func() {
				_, err := io.CopyN(io.Discard, far, bytes)
				read <- err
			}).Stop()
			conn := &streamConn{Conn: near}
			require.NoError(t, conn.SetDeadline(time.Now().Add(time.Second)))
			_, err := conn.Write(make([]byte, bytes))
			require.ErrorIs(t, err, want)
			if err == nil {
				require.NoError(t, <-read)
			}
		})
	}
}
