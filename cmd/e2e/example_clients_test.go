package e2e

import (
	"bufio"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// exampleClient is a program of docs/examples, with the token of the application "shop".
type exampleClient struct {
	h                   *hosts
	interpreter, source string
}

func (c exampleClient) command(gateways string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(c.h.t.Context(), c.interpreter, append([]string{c.source}, args...)...)
	cmd.Dir = c.h.dir
	cmd.Env = append(os.Environ(), "KRING_ADDR="+gateways, "KRING_CA=trusted.pem", "NODE_EXTRA_CA_CERTS=trusted.pem",
		"KRING_TOKEN="+strings.TrimSpace(c.h.read(filepath.Join(c.h.dir, "shop.token"))))
	return cmd
}

func (c exampleClient) incr(gateways, key string) string {
	var log strings.Builder
	cmd := c.command(gateways, "incr", key)
	cmd.Stderr = &log
	out, err := cmd.Output()
	require.NoError(c.h.t, err, "%s:\n%s", c.source, &log)
	return strings.TrimSpace(string(out))
}

// watch starts a watch. next returns the lines that it prints, up to a given one.
func (c exampleClient) watch(gateways, prefix string) (_ *os.Process, next func(last string) []string) {
	t := c.h.t
	reader, writer, err := os.Pipe()
	require.NoError(t, err)
	var log strings.Builder
	cmd := c.command(gateways, "watch", prefix)
	cmd.Stdout, cmd.Stderr = writer, &log
	require.NoError(t, cmd.Start())
	require.NoError(t, writer.Close())
	t.Cleanup(func() {
		assert.ErrorContains(t, cmd.Wait(), "killed", "%s:\n%s", c.source, &log)
		assert.NoError(t, reader.Close())
	})
	scanner := bufio.NewScanner(reader)
	return cmd.Process, func(last string) (lines []string) {
		require.NoError(t, reader.SetReadDeadline(time.Now().Add(healthyWithin)))
		for !slices.Contains(lines, last) {
			require.True(t, scanner.Scan(), "%s printed %q, but not %q: %v", c.source, lines, last, scanner.Err())
			lines = append(lines, scanner.Text())
		}
		return lines
	}
}

// checkExampleClients runs the programs of docs/rest-clients.md against the cluster of the deployment guide.
func (h *hosts) checkExampleClients(onWorkstation func(script string) string) {
	t := h.t
	for _, needed := range []string{"python3", "node"} {
		if _, err := exec.LookPath(needed); err != nil {
			t.Logf("the example clients are not tested, because they need %s", needed)
			return
		}
	}
	examples, err := filepath.Abs("../../docs/examples")
	require.NoError(t, err)
	onWorkstation("kring token create shop --replace --write shop/ > shop.token")
	page := strings.ReplaceAll(blocks(t, "docs/rest-clients.md", "sh")[0], "docs/examples", examples)
	require.Equal(t, "1\n2\n", h.run("", h.adapt(page, "")))

	clients := []exampleClient{{h, "python3", examples + "/client.py"}, {h, "node", examples + "/client.mts"}}
	gateway := h.adapt("https://10.0.0.1:8443", "")
	lossy, lost := h.startLossyProxy(gateway)
	for i, c := range clients {
		require.Equal(t, "1", c.incr(lossy+","+gateway, fmt.Sprint("shop/a b?", i)), "a retry must not count again")
		require.EqualValues(t, i+1, lost.Load())
		out, err := c.command(gateway, "incr", "other").CombinedOutput()
		require.Error(t, err)
		require.Equal(t, 1, strings.Count(string(out), "the token shop may not"), "a final error:\n%s", out)
	}
	ca := filepath.Join(h.dir, "trusted.pem")
	checkExampleRecipes(t, "KRING_ADDR="+gateway, "KRING_CA="+ca, "NODE_EXTRA_CA_CERTS="+ca,
		"KRING_TOKEN="+strings.TrimSpace(h.read(filepath.Join(h.dir, "shop.token"))))
	h.checkRedirects(clients)
	h.checkLossOfGateway(clients, gateway, onWorkstation)
}

// checkExampleRecipes runs all recipes with both clients.
func checkExampleRecipes(t *testing.T, environment ...string) {
	for language, command := range map[string]string{"py": "python3 -B -c", "mjs": "node --input-type=module -e"} {
		checks, err := os.ReadFile("testdata/recipes/check." + language)
		require.NoError(t, err)
		code := append(blocks(t, "docs/rest-clients.md", language), blocks(t, "docs/recipes.md", language)...)
		words := append(strings.Fields(command), strings.Join(code, "")+string(checks))
		if _, err := exec.LookPath(words[0]); err != nil {
			t.Logf("an example client is not tested, because it needs %s", words[0])
			continue
		}
		cmd := exec.CommandContext(t.Context(), words[0], words[1:]...)
		cmd.Dir, cmd.Env = "../../docs/examples", append(os.Environ(), environment...)
		out, err := cmd.CombinedOutput()
		require.NoError(t, err, "%s", out)
	}
}

// startLossyProxy forwards requests to a gateway, and breaks the connection instead of returning a successful response.
// It writes trusted.pem, which verifies both the proxy and the gateways.
func (h *hosts) startLossyProxy(gateway string) (address string, lost *atomic.Int32) {
	t, ca := h.t, []byte(h.read(filepath.Join(h.dir, "prod", "ca.pem")))
	roots := x509.NewCertPool()
	require.True(t, roots.AppendCertsFromPEM(ca))
	target, err := url.Parse(gateway)
	require.NoError(t, err)
	lost = new(atomic.Int32)
	server := httptest.NewTLSServer(&httputil.ReverseProxy{
		Rewrite:   func(r *httputil.ProxyRequest) { r.SetURL(target) },
		Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, DisableKeepAlives: true},
		ModifyResponse: func(response *http.Response) error {
			if response.StatusCode >= http.StatusMultipleChoices {
				return nil
			}
			lost.Add(1)
			assert.NoError(t, response.Body.Close())
			panic(http.ErrAbortHandler)
		},
	})
	t.Cleanup(server.Close)
	own := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	require.NoError(t, os.WriteFile(filepath.Join(h.dir, "trusted.pem"), slices.Concat(ca, own), 0o600))
	return server.URL, lost
}

// checkRedirects expects that a redirect is a final error. A client that followed it could send its token elsewhere, or
// take the response to a GET for that of its write. The server has the certificate of the lossy proxy.
func (h *hosts) checkRedirects(clients []exampleClient) {
	for _, status := range []int{http.StatusFound, http.StatusTemporaryRedirect} {
		for _, c := range clients {
			var requests atomic.Int32
			server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if requests.Add(1) == 1 {
					http.Redirect(w, r, "/elsewhere", status)
				}
			}))
			out, err := c.command(server.URL, "incr", "shop/visits").CombinedOutput()
			server.Close()
			require.Error(h.t, err, "%s", out)
			require.EqualValues(h.t, 1, requests.Load(), "%s after %d:\n%s", c.source, status, out)
		}
	}
}

// checkLossOfGateway kills the clients' first gateway. Keys change before their watches can reconnect, so only a watch
// that resumes from its position reports the overwritten value and the deleted key.
func (h *hosts) checkLossOfGateway(clients []exampleClient, survivor string, onWorkstation func(string) string) {
	t := h.t
	first := h.shell("", h.adapt(fmt.Sprintf("exec %q gateway --id g9 --identity prod/gateway.pem --http '' "+
		"--https 10.0.0.9:8443 --gossip 10.0.0.9:7302 --join 10.0.0.1:7102", h.kring), ""))
	require.NoError(t, first.Start())
	onWorkstation(`kring put shop/w/old x
		for _ in {1..600}; do kring get shop/w/old --addr https://10.0.0.9:8443 && exit; sleep 0.1; done; exit 1`)

	gateways := h.adapt("https://10.0.0.9:8443,", "") + survivor
	var watchers []*os.Process
	var outputs []func(last string) []string
	for _, c := range clients {
		watcher, next := c.watch(gateways, "shop/w/")
		require.Equal(t, []string{"put shop/w/old x", "synced"}, next("synced"))
		watchers, outputs = append(watchers, watcher), append(outputs, next)
	}
	onWorkstation("kring put shop/w/old y") // a program that prints this change has stored the position of "synced"
	for i, watcher := range watchers {
		outputs[i]("put shop/w/old y")
		require.NoError(t, watcher.Signal(syscall.SIGSTOP))
	}
	require.NoError(t, first.Process.Kill())
	require.ErrorContains(t, first.Wait(), "killed")
	for i, c := range clients {
		require.Equal(t, fmt.Sprint(i+1), c.incr(gateways, "shop/w/visits"))
	}
	onWorkstation("kring del shop/w/old")
	for i, watcher := range watchers {
		require.NoError(t, watcher.Signal(syscall.SIGCONT))
		lines := outputs[i]("synced")
		require.NotContains(t, lines, "reset")
		require.Subset(t, lines, []string{"put shop/w/visits 1", "put shop/w/visits 2", "delete shop/w/old"})
	}
}
