package coordinators

import (
	"bytes"
	"context"
	"encoding/pem"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/config"
)

// TestCoordinatorsAreFound checks that the default address is used if a coordinator listens there. If none does, a
// gateway is asked.
func TestCoordinatorsAreFound(t *testing.T) {
	gateway := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		_, _ = io.WriteString(w, `{"coordinators": [{"id": "c1", "address": "10.0.0.1:7100"}, {"id": "c2", "address": "10.0.0.2:7100", "alive": true}]}`)
	}))
	defer gateway.Close()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	local := []string{l.Addr().String()}

	flags := Flags{addresses: local, Gateways: []string{gateway.URL}}
	found, err := flags.discoverAddresses(t.Context())
	require.NoError(t, err)
	require.Equal(t, local, found)
	require.NoError(t, l.Close())
	found, err = flags.discoverAddresses(t.Context())
	require.NoError(t, err)
	require.Equal(t, []string{"10.0.0.2:7100", "10.0.0.1:7100"}, found, "the live one first")
}

// TestNamedGatewayChoosesTheCluster has a coordinator of another cluster at the default address.
func TestNamedGatewayChoosesTheCluster(t *testing.T) {
	gateway := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		_, _ = io.WriteString(w, `{"coordinators": [{"id": "c1", "address": "theirs:7100"}]}`)
	}))
	defer gateway.Close()
	for _, test := range []struct{ flags, addr, coordinator, want string }{
		{"--addr=" + gateway.URL, "", "", "theirs:7100"},
		{"--addr=" + gateway.URL, "", "variable:7100", "theirs:7100"},
		{"", gateway.URL, "", "theirs:7100"},
		{"", gateway.URL, "variable:7100", "variable:7100"},
		{"--coordinator=flag:7100", gateway.URL, "", "flag:7100"},
	} {
		flags, cmd := &Flags{}, &cobra.Command{}
		flags.Register(cmd)
		flags.addresses = []string{gateway.Listener.Addr().String()}
		require.NoError(t, cmd.ParseFlags([]string{test.flags}))
		variables := map[string]string{"KRING_ADDR": test.addr, "KRING_COORDINATOR": test.coordinator}
		require.NoError(t, config.Apply(cmd, func(name string) (string, bool) { return variables[name], true }))
		found, err := flags.chooseAddresses(t.Context(), cmd.Flags(), nil)
		require.NoError(t, err)
		require.Equal(t, []string{test.want}, found, "%+v", test)
	}
}

// listing returns a command that lists the coordinators.
func listing() *cobra.Command {
	var flags Flags
	cmd := &cobra.Command{RunE: func(cmd *cobra.Command, _ []string) error {
		return flags.Call(cmd, func(ctx context.Context, c *Client) error {
			_, err := List(ctx, c)
			return err
		})
	}}
	flags.Register(cmd)
	return cmd
}

// withoutLocalCoordinator runs listing with a default of --coordinator at which nothing listens.
func withoutLocalCoordinator(t *testing.T, args ...string) (stderr string, err error) {
	t.Helper()
	cmd := listing()
	defaults, ok := cmd.Flags().Lookup("coordinator").Value.(pflag.SliceValue)
	require.True(t, ok)
	require.NoError(t, defaults.Replace([]string{"127.0.0.1:0"}))
	var out bytes.Buffer
	cmd.SetArgs(args)
	cmd.SetOut(io.Discard)
	cmd.SetErr(&out)
	err = cmd.ExecuteContext(t.Context())
	return out.String(), err
}

// TestNoCoordinatorIsFound: the command asks the gateway with its --ca and --token-file. If the gateway refuses, the
// command fails and names the remedy.
func TestNoCoordinatorIsFound(t *testing.T) {
	t.Parallel()
	gateway := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/problem+json")
		w.WriteHeader(http.StatusUnauthorized)
		_, _ = fmt.Fprintf(w, `{"status": 401, "code": "unauthenticated", "detail": "%s is revoked"}`, r.Header.Get("Authorization"))
	}))
	defer gateway.Close()
	ca, token := filepath.Join(t.TempDir(), "ca.pem"), filepath.Join(t.TempDir(), "token")
	require.NoError(t, os.WriteFile(ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: gateway.Certificate().Raw}), 0o600))
	require.NoError(t, os.WriteFile(token, []byte("old"), 0o600))

	stderr, err := withoutLocalCoordinator(t, "--addr", gateway.URL, "--ca", ca, "--token-file", token)
	require.ErrorContains(t, err, "name a coordinator with --coordinator")
	require.ErrorContains(t, err, "Bearer old is revoked")
	require.NotContains(t, stderr, "waiting")
}

// cancelOnWrite ends a command at its first message.
type cancelOnWrite context.CancelFunc

func (c cancelOnWrite) Write(b []byte) (int, error) {
	c()
	return len(b), nil
}

// TestPlainConnectionIsExplained: a coordinator with an identity closes plain connections without an answer.
func TestPlainConnectionIsExplained(t *testing.T) {
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	require.NoError(t, err)
	defer l.Close()
	go func() {
		for conn, err := l.AcceptTCP(); err == nil; conn, err = l.AcceptTCP() {
			_ = conn.CloseWrite()
			_, _ = io.Copy(io.Discard, conn) // so that the client fails in a read, not in a write
			_ = conn.Close()
		}
	}()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	cmd := listing()
	cmd.SetArgs([]string{"--coordinator", l.Addr().String()})
	cmd.SetOut(io.Discard)
	cmd.SetErr(cancelOnWrite(cancel))
	require.ErrorContains(t, cmd.ExecuteContext(ctx), "set KRING_CA and KRING_TOKEN")
}
