package target

import (
	"bufio"
	"context"
	"io"
	"net"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/backoff"
)

// serveSlowly answers one request with 10 MB, at so many bytes a second.
func serveSlowly(ctx context.Context, conn net.Conn, rate int) {
	_, err := http.ReadRequest(bufio.NewReader(conn))
	if err == nil {
		_, err = io.WriteString(conn, "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 10000000\r\n\r\n")
	}
	for err == nil && backoff.Sleep(ctx, time.Second/10) {
		_, err = conn.Write(make([]byte, rate/10))
	}
}

func TestOnlyAMovingTransferOutlastsTheTimeout(t *testing.T) {
	for rate, want := range map[int]error{100_000: nil, 1000: ErrTimeout} {
		synctest.Test(t, func(t *testing.T) {
			near, far := net.Pipe()
			go serveSlowly(t.Context(), far, rate)
			dial := func(context.Context, string, string) (net.Conn, error) { return near, nil }
			guard := stallDetector{&http.Transport{DialContext: dial}, time.Second}
			download := func(ctx context.Context) (int64, error) {
				request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://localhost", http.NoBody)
				if err != nil {
					return 0, err
				}
				answer, err := guard.RoundTrip(request)
				if err != nil {
					return 0, err
				}
				defer answer.Body.Close()
				return io.Copy(io.Discard, answer.Body)
			}
			_, err := retryWithTimeout(t.Context(), retryingTarget{new(bucket), 3 * time.Second}, "read", download)
			require.ErrorIs(t, err, want)
		})
	}
}
