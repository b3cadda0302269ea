package httpconn

import (
	"bufio"
	"bytes"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// TestTheEndOfTheDataMayPrecedeTheHandler: net/http begins to read one byte before it calls the handler.
func TestTheEndOfTheDataMayPrecedeTheHandler(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer l.Close()
	peer, err := net.Dial("tcp", l.Addr().String())
	require.NoError(t, err)
	defer peer.Close()
	server, err := l.Accept()
	require.NoError(t, err)
	defer server.Close()
	require.NoError(t, peer.(*net.TCPConn).CloseWrite())
	go func() { // it ends the read once the probe has arrived, as net/http does after the answer
		if _, err := peer.Read(make([]byte, 1)); err == nil {
			assert.NoError(t, server.SetReadDeadline(time.Now()))
		}
	}()
	_, err = (&Conn{Conn: server, entry: &connEntry{}}).Read(make([]byte, 1))
	require.ErrorIs(t, err, os.ErrDeadlineExceeded)
}

// TestABrokenAnswerIsAnErrorInHTTP10: proxies such as nginx use HTTP/1.0, which has no other end of a stream than that of
// the connection.
func TestABrokenAnswerIsAnErrorInHTTP10(t *testing.T) {
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		ResetOnClose(r)
		panic(http.ErrAbortHandler)
	}))
	server.Config.ConnContext = connContext
	server.Start()
	defer server.Close()
	client, err := net.Dial("tcp", server.Listener.Addr().String())
	require.NoError(t, err)
	defer client.Close()
	_, err = io.WriteString(client, "GET / HTTP/1.0\r\n\r\n")
	require.NoError(t, err)
	_, err = io.ReadAll(client)
	require.ErrorIs(t, err, syscall.ECONNRESET)
}

// FuzzPlainHead checks that net/http ends each plain request at the same byte, or refuses it.
func FuzzPlainHead(f *testing.F) {
	const line = "PUT /v1/kv/k HTTP/1.1\r\nHost: h\r\n"
	for _, fields := range []string{
		"", "Content-Length: 3\r\n", "content-length: 3\r\nContent-Length: 4\r\n", "Content-Length:3\r\n", "Content-Length: +3\r\n",
		"Transfer-Encoding: chunked\r\n", "A: b\nContent-Length: 3\r\n", "A: b\r\n Content-Length: 3\r\n", "Connection: close\r\n",
		"Content-Length:3: 4\r\n", "Authorization: Bearer t\r\n",
	} {
		f.Add([]byte(line + fields + "\r\nabc"))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		h, ok := parsePlainHead(b, "/v1/kv/")
		if !ok {
			return
		}
		source := bytes.NewReader(b)
		reader := bufio.NewReader(source)
		r, err := http.ReadRequest(reader)
		if err != nil {
			return
		}
		require.Equal(t, h.headerBytes, len(b)-source.Len()-reader.Buffered())
		require.EqualValues(t, h.BodyBytes, r.ContentLength)
		require.Equal(t, h.Method, r.Method)
		require.False(t, r.Close)
	})
}
