package e2e

import (
	"bufio"
	"io"
	"net"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/cmd/internal/local"
	"github.com/kringdb/kring/internal/freeport"
	"github.com/kringdb/kring/internal/testkit/slowtest"
)

func requirePong(t *testing.T, address string) {
	t.Helper()
	conn, err := net.Dial("tcp", address)
	require.NoError(t, err)
	defer conn.Close()
	require.NoError(t, conn.SetDeadline(time.Now().Add(healthyWithin)))
	_, err = io.WriteString(conn, "*1\r\n$4\r\nPING\r\n")
	require.NoError(t, err)
	line, err := bufio.NewReader(conn).ReadString('\n')
	require.NoError(t, err)
	require.Equal(t, "+PONG\r\n", line)
}

func TestEveryGatewayHasARedisPort(t *testing.T) {
	slowtest.Mark(t)
	t.Parallel()
	f := startProcesses(t, local.TopologySpec{Coordinators: 1, Nodes: 1, Gateways: 2, Partitions: 4, Redis: true, RedisKeyOrder: true})
	require.Len(t, f.redis, 2)
	for _, address := range f.redis {
		requirePong(t, address)
	}
}

func TestDevOpensARedisPort(t *testing.T) {
	slowtest.Mark(t)
	t.Parallel()
	ports, err := freeport.Find(1)
	require.NoError(t, err)
	port := strconv.Itoa(ports[0])
	d := startDev(t, "--nodes", "1", "--redis", "127.0.0.1:"+port)
	requirePong(t, "127.0.0.1:"+port)
	for _, args := range [][]string{
		{"dev", "--http", "127.0.0.1:0", "--redis", "0.0.0.0:0"},
		{"dev", "--http", "127.0.0.1:0", "--redis-tls", "127.0.0.1:0"},
		{"dev", "--http", "127.0.0.1:0", "--redis-order", "none"},
	} {
		_, code := d.kring(t, nil, args...)
		require.Equal(t, exit.Usage, code, "kring %v", args)
	}
	require.Contains(t, d.stop(t), "\n  redis-cli -h 127.0.0.1 -p "+port+"\n")
}
