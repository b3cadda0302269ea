package gateway

import (
	"bufio"
	"context"
	"io"
	"log/slog"
	"net"
	"net/http"
	"reflect"
	"strconv"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/kringdb/kring/ring/client"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestValidate(t *testing.T) {
	empty := Config{}
	err := empty.Validate()
	for _, part := range []string{"ID", "Listener", "MaxValueBytes", "MaxInFlight", "MaxHeaderBytes", "BodyGrace"} {
		require.ErrorContains(t, err, part)
	}
	_, err = New(empty)
	require.Error(t, err)
}

// TestEverySettingReachesItsPart: a field that the conversions forget would silently be zero.
func TestEverySettingReachesItsPart(t *testing.T) {
	config := DefaultConfig()
	fields := reflect.ValueOf(&config).Elem()
	for i := range fields.NumField() {
		switch f := fields.Field(i); {
		case f.CanInt():
			f.SetInt(int64(i + 1))
		case f.Kind() == reflect.String:
			f.SetString(strconv.Itoa(i))
		case f.Kind() == reflect.Bool:
			f.SetBool(true)
		case f.Kind() == reflect.Func:
			f.Set(reflect.MakeFunc(f.Type(), nil))
		case f.Kind() == reflect.Slice:
			f.Set(reflect.ValueOf([]string{strconv.Itoa(i)}))
		}
	}
	config.Listener, config.Control = listen(t), new(client.Coordinators)
	config.Debug, config.Dev, config.Logger, config.Registry = http.NewServeMux(), http.NewServeMux(), slog.Default(), prometheus.NewRegistry()
	for _, part := range []reflect.Value{reflect.ValueOf(config.coreConfig()), reflect.ValueOf(config.webConfig())} {
		for _, f := range reflect.VisibleFields(part.Type()) {
			got := part.FieldByIndex(f.Index)
			require.Equal(t, f.Name == "Client", got.IsZero(), f.Name) // Open supplies the client
			if given := fields.FieldByName(f.Name); given.IsValid() && given.Kind() != reflect.Func {
				require.Equal(t, given.Interface(), got.Interface(), f.Name)
			}
		}
	}
	require.Equal(t, config.HeartbeatEvery, config.coreConfig().HeartbeatInterval) // the loop pairs fields by name
}

func listen(t *testing.T) net.Listener {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	t.Cleanup(func() { l.Close() })
	return l
}

// TestEveryPortTakesTheOnlySlotInTurn: a port without clients keeps no slot, and each frontend releases the slots that
// it took.
func TestEveryPortTakesTheOnlySlotInTurn(t *testing.T) {
	config := DefaultConfig()
	config.ID, config.Logger, config.MaxConnections = "g1", slog.New(slog.DiscardHandler), 1
	config.Listener, config.RedisListener, config.RedisTLSListener = listen(t), listen(t), listen(t)
	g, err := New(config)
	require.NoError(t, err)
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- g.Run(ctx) }()
	ask := func(l net.Listener, request string) string {
		conn, err := net.Dial("tcp", l.Addr().String())
		require.NoError(t, err)
		defer conn.Close()
		require.NoError(t, conn.SetDeadline(time.Now().Add(2*time.Minute)))
		_, err = io.WriteString(conn, request)
		require.NoError(t, err)
		line, err := bufio.NewReader(conn).ReadString('\n')
		require.NoError(t, err)
		return line
	}
	for range 2 {
		require.Equal(t, "HTTP/1.1 200 OK\r\n", ask(config.Listener, "GET /livez HTTP/1.1\r\nHost: localhost\r\n\r\n"))
		require.Equal(t, "+OK\r\n", ask(config.RedisListener, "QUIT\r\n"))
		require.Equal(t, "+OK\r\n", ask(config.RedisTLSListener, "QUIT\r\n"))
	}
	stop()
	require.NoError(t, <-ended)
	for _, l := range []net.Listener{config.Listener, config.RedisListener, config.RedisTLSListener} {
		require.ErrorIs(t, l.Close(), net.ErrClosed)
	}
}
