package bench

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/proto/kverr"
)

func redisCommand(words ...string) string {
	text := fmt.Sprintf("*%d\r\n", len(words))
	for _, w := range words {
		text += fmt.Sprintf("$%d\r\n%s\r\n", len(w), w)
	}
	return text
}

func TestRedisTarget(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer l.Close()
	served := make(chan struct{})
	go func() {
		defer close(served)
		c, err := l.Accept()
		if !assert.NoError(t, err) {
			return
		}
		defer c.Close()
		for _, turn := range [][2]string{
			{redisCommand("AUTH", "secret"), "+OK\r\n"}, {redisCommand("GET", "k"), "$-1\r\n"}, {redisCommand("GET", "k"), "$3\r\na\r\n\r\n"},
			{redisCommand("SET", "k", "v", "NX"), "$-1\r\n"}, {redisCommand("INCRBY", "k", "2"), ":7\r\n"},
			{redisCommand("SET", "k", "v"), "-UNAVAILABLE later\r\n"}, {redisCommand("SET", "k", "v"), ""},
		} {
			got := make([]byte, len(turn[0]))
			_, err := io.ReadFull(c, got)
			assert.NoError(t, err)
			assert.Equal(t, turn[0], string(got))
			_, err = io.WriteString(c, turn[1])
			assert.NoError(t, err)
		}
	}()
	target, err := NewRedis(RESTConfig{Addresses: []string{"redis://" + l.Addr().String()}, Token: "secret"})
	require.NoError(t, err)
	ctx, k, v := t.Context(), []byte("k"), []byte("v")
	_, err = target.Get(ctx, k, nil)
	assert.Equal(t, kverr.NotFound, kverr.CodeOf(err))
	read, err := target.Get(ctx, k, nil)
	require.NoError(t, err)
	assert.Equal(t, "a\r\n", string(read.Value))
	_, err = target.CompareAndSwap(ctx, k, v, 0)
	assert.Equal(t, kverr.PreconditionFailed, kverr.CodeOf(err))
	number, _, err := target.(Incrementer).Increment(ctx, k, 2)
	require.NoError(t, err)
	assert.EqualValues(t, 7, number)
	for _, want := range []kverr.Code{kverr.Unavailable, kverr.OutcomeUnknown} {
		_, err = target.Put(ctx, k, v)
		assert.Equal(t, want, kverr.CodeOf(err))
	}
	<-served
	require.NoError(t, target.Close())
}

func FuzzRedisReply(f *testing.F) {
	for _, seed := range []string{"+OK\r\n", "$-1\r\n", "$-2\r\n", "$1\r\na\r\n", "$99999999999\r\n", "\r\n", "HTTP/1.1 400 Bad Request\r\n"} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		if r, err := readRedisReply(bufio.NewReader(bytes.NewReader(b)), nil, 100); err == nil {
			require.True(t, bytes.Contains(b, r.text))
		}
	})
}

func TestRunNamesAnAddressThatDoesNotAnswer(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer l.Close()
	go func() {
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			c.Close()
		}
	}()
	address := l.Addr().String()
	target, err := NewREST(RESTConfig{Addresses: []string{"http://" + address}})
	require.NoError(t, err)
	defer target.Close()
	r := runMix(t.Context(), t, Config{Target: target, Workload: mixOf(t, "put", 10, 16), Operations: 10})
	assert.Contains(t, strings.Join(r.Notes, "\n"), "10 of the failures are requests that "+address+" did not answer")
	require.NotEmpty(t, r.Events)
	assert.Contains(t, r.Events[0].Label, address)
}
