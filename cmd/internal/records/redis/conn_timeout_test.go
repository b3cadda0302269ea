package redis

import (
	"io"
	"net"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestTheTimeoutOfAnAnswerRunsOnlyInSilence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const timeout = 3 * time.Second
		near, far := net.Pipe()
		go func() {
			for range 10 {
				<-time.After(time.Second)
				_, err := io.WriteString(far, "v")
				assert.NoError(t, err)
			}
		}()
		require.NoError(t, near.SetReadDeadline(time.Now().Add(timeout)))
		answer, err := io.ReadAll(&limitedConn{near, &conn{maxReplyBytes: 100}, timeout})
		require.ErrorIs(t, err, os.ErrDeadlineExceeded)
		require.Len(t, answer, 10)
	})
}
