package e2e

import (
	"bufio"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"io"
	"math/big"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/local"
	"github.com/kringdb/kring/cmd/internal/resources"
	"github.com/kringdb/kring/internal/freeport"
	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/internal/testkit/slowtest"
)

// startEncrypted is startProcesses with ports for TLS at the last gateway. env is added to that gateway's environment.
func startEncrypted(t *testing.T, request local.TopologySpec, env ...string) *fixture {
	t.Helper()
	kring, err := binary()
	require.NoError(t, err)
	ports, err := freeport.Find(2)
	require.NoError(t, err)
	https, redisTLS := fmt.Sprint("127.0.0.1:", ports[0]), fmt.Sprint("127.0.0.1:", ports[1])
	certificate := writeCertificate(t)
	f := start(t, request, func(dir string, layout *local.Topology) local.Runner {
		return local.Processes{
			Binary: kring, LogDir: filepath.Join(dir, "logs"), Env: resources.SharedMachineEnv(len(layout.Members)),
			AdaptCommand: func(m local.Member, c *local.Command) {
				if m.ID == fmt.Sprint("g", request.Gateways) {
					c.Args = append(c.Args, "--https", https, "--redis-tls", redisTLS, "--https-cert", certificate)
					c.Env = append(c.Env, env...)
				}
			},
		}
	})
	f.https, f.redisTLS, f.certificate = https, redisTLS, certificate
	return f
}

// writeCertificate returns a file with a certificate for 127.0.0.1 and its key.
func writeCertificate(t *testing.T) string {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	require.NoError(t, err)
	template := &x509.Certificate{SerialNumber: big.NewInt(1), NotAfter: time.Now().AddDate(1, 0, 0), IPAddresses: []net.IP{{127, 0, 0, 1}}}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	require.NoError(t, err)
	secret, err := x509.MarshalPKCS8PrivateKey(key)
	require.NoError(t, err)
	name := filepath.Join(t.TempDir(), "certificate.pem")
	text := append(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: secret})...)
	require.NoError(t, os.WriteFile(name, text, 0o600))
	return name
}

func anyCertificate() *tls.Config {
	return &tls.Config{InsecureSkipVerify: true, CurvePreferences: []tls.CurveID{tls.X25519}}
}

func dialGateway(ctx context.Context, address string, secure bool) (net.Conn, error) {
	if secure {
		return (&tls.Dialer{Config: anyCertificate()}).DialContext(ctx, "tcp", address)
	}
	return new(net.Dialer).DialContext(ctx, "tcp", address)
}

// wire is a connection that sends text unchanged.
type wire struct {
	net.Conn
	t  *testing.T
	in *bufio.Reader
}

func openWire(t *testing.T, address string, secure bool, text string) *wire {
	t.Helper()
	c, err := dialGateway(t.Context(), address, secure)
	require.NoError(t, err)
	t.Cleanup(func() { c.Close() })
	require.NoError(t, c.SetDeadline(time.Now().Add(time.Minute)))
	w := &wire{c, t, bufio.NewReader(c)}
	w.send(text)
	return w
}

func (w *wire) send(text string) {
	w.t.Helper()
	_, err := io.WriteString(w, text)
	require.NoError(w.t, err)
}

func (w *wire) line() string {
	w.t.Helper()
	line, err := w.in.ReadString('\n')
	require.NoError(w.t, err)
	return strings.TrimSpace(line)
}

// finish closes the sending direction.
func (w *wire) finish() {
	require.NoError(w.t, w.Conn.(interface{ CloseWrite() error }).CloseWrite())
}

// gatewayShows waits until the first gateway's metrics have this line.
func (f *fixture) gatewayShows(t *testing.T, line string) {
	t.Helper()
	await.Until(t, line, func() bool {
		resp, err := http.Get(f.bases[0] + "/metrics")
		require.NoError(t, err)
		defer resp.Body.Close()
		text, err := io.ReadAll(resp.Body)
		require.NoError(t, err)
		return strings.Contains(string(text), "\n"+line+"\n")
	})
}

// TestClientsThatLeave runs each case with and without TLS.
func TestClientsThatLeave(t *testing.T) {
	slowtest.Mark(t)
	t.Parallel()
	f := startEncrypted(t, local.TopologySpec{Coordinators: 1, Nodes: 1, Gateways: 1, Partitions: 4, Redis: true})
	node := f.Handle("n1").Pid()
	for secure, ports := range map[bool][2]string{false: {strings.TrimPrefix(f.bases[0], "http://"), f.redis[0]}, true: {f.https, f.redisTLS}} {
		web, redis := ports[0], ports[1]
		t.Run(fmt.Sprint("TLS=", secure), func(t *testing.T) {
			resume := func() { require.NoError(t, syscall.Kill(node, syscall.SIGCONT)) }
			defer resume()
			t.Log("a worker quits while it waits")
			worker := openWire(t, redis, secure, "BRPOP jobs 0\r\n")
			f.gatewayShows(t, "kring_gateway_redis_blocked_clients 1")
			worker.send("QUIT\r\n")
			require.NoError(t, worker.Close())
			f.gatewayShows(t, "kring_gateway_redis_blocked_clients 0")

			t.Log("clients close only their sending direction")
			producer := openWire(t, redis, secure, "LPUSH jobs job\r\nRPOP jobs\r\n")
			producer.finish()
			require.Equal(t, []string{":1", "$3", "job"}, []string{producer.line(), producer.line(), producer.line()})
			pauseProcess(t, node)
			writer := openWire(t, web, secure, fmt.Sprintf("PUT /v1/kv/%v?timeout=1m HTTP/1.1\r\nHost: localhost\r\nContent-Length: 1\r\n\r\nv", secure))
			writer.finish()
			_, err := writer.in.Peek(1)
			require.NoError(t, err)
			resume()
			require.Equal(t, "HTTP/1.1 201 Created", writer.line())

			t.Log("clients leave while the node pauses")
			lines := strings.Repeat(`{"key":"k","value":"old"}`+"\n", 8000)
			for _, request := range []string{
				"GET /v1/kv/k?timeout=1m HTTP/1.1\r\nHost: localhost\r\n\r\n",
				fmt.Sprintf("POST /v1/batch?timeout=1m HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n%s", len(lines), lines),
			} {
				f.gatewayShows(t, "kring_gateway_http_in_flight 0")
				pauseProcess(t, node)
				client, began := openWire(t, web, secure, request), time.Now()
				f.gatewayShows(t, "kring_gateway_http_in_flight 1")
				require.NoError(t, client.Close())
				f.gatewayShows(t, "kring_gateway_http_in_flight 0")
				require.Less(t, time.Since(began), time.Minute/2, "the request has waited for its timeout")
				resume()
			}
		})
	}
}
