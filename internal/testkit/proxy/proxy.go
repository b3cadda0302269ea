// Package proxy runs real reverse proxies in front of gateways.
package proxy

import (
	"cmp"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/freeport"
	"github.com/kringdb/kring/internal/testkit/await"
)

// configFile is the name of each proxy's configuration. Traefik takes the format from the extension.
const configFile = "config.yaml"

// Proxy is a program with a configuration.
type Proxy struct {
	Name string
	// MayCutAnswers says that the proxy, if it is short of CPU time, can break the stream that answers a request with a
	// Content-Length. Go's transport reads such a body once more after its last byte. If Go's server has closed the
	// body by then, because the answer has begun, the transport drops the connection to the gateway.
	MayCutAnswers bool

	program   string
	arguments []string // ADDRESS stands for the proxy's own
	path      string   // where it serves the gateways
	config    func(t *testing.T, address string, gateways []string) string
}

// These proxies have their default settings, except that they contact only the gateways.
var (
	// Caddy is Caddy's reverse_proxy.
	Caddy = Proxy{
		Name: "caddy", program: "caddy", MayCutAnswers: true,
		arguments: []string{"run", "--adapter", "caddyfile", "--config", configFile},
		config: func(_ *testing.T, address string, gateways []string) string {
			return fmt.Sprintf("{\n\tadmin off\n\tauto_https off\n}\n"+
				"http://%s {\n\tbind 127.0.0.1\n\treverse_proxy %s\n}\n", address, strings.Join(gateways, " "))
		},
	}
	// Traefik has one router.
	Traefik = Proxy{
		Name: "traefik", program: "traefik", MayCutAnswers: true,
		arguments: []string{
			"--entrypoints.web.address=ADDRESS", "--providers.file.filename=" + configFile,
			"--global.checknewversion=false", "--global.sendanonymoususage=false",
		},
		config: func(_ *testing.T, _ string, gateways []string) string {
			return "http:\n  routers: {kring: {rule: 'PathPrefix(`/`)', service: kring}}\n" +
				"  services: {kring: {loadBalancer: {servers: [" + each("{url: 'http://%s'},", gateways) + "]}}}\n"
		},
	}
	// HAProxy has the timeouts of Debian's configuration, because it has none of its own.
	HAProxy = Proxy{
		Name: "haproxy", program: "haproxy", arguments: []string{"-db", "-f", configFile},
		config: func(_ *testing.T, address string, gateways []string) string {
			return "global\nmaxconn 400\ndefaults\nmode http\n" +
				"timeout connect 5s\ntimeout client 50s\ntimeout server 50s\n" +
				"listen kring\nbind " + address + "\n" + each("server %s %[1]s\n", gateways)
		},
	}
)

// WithDefaults has the common proxies, as they are if their operator knows nothing about Kring.
var WithDefaults = []Proxy{Caddy, Traefik, HAProxy, Ingress}

func each(format string, gateways []string) string {
	var text strings.Builder
	for _, gateway := range gateways {
		fmt.Fprintf(&text, format, gateway)
	}
	return text.String()
}

// Need returns the program. Without it, Need skips the test, or fails it if KRING_TEST_PROXIES is "required".
func (p Proxy) Need(t *testing.T) string {
	t.Helper()
	inPath, _ := exec.LookPath(p.program) // it is empty after an error
	program, err := exec.LookPath(cmp.Or(inPath, "/usr/sbin/"+p.program))
	if err != nil {
		require.NotEqual(t, "required", os.Getenv("KRING_TEST_PROXIES"), err)
		t.Skipf("needs %s in the PATH: .ci/proxies installs it", p.program)
	}
	return program
}

// Start runs the proxy in front of the gateways, each IP:PORT, until the test ends. It returns the URL of the gateways'
// root, without a slash at the end.
func (p Proxy) Start(t *testing.T, gateways ...string) string {
	t.Helper()
	program, dir := p.Need(t), t.TempDir()
	ports, err := freeport.Find(1)
	require.NoError(t, err)
	address := fmt.Sprint("127.0.0.1:", ports[0])
	require.NoError(t, os.WriteFile(filepath.Join(dir, configFile), []byte(p.config(t, address, gateways)), 0o600))
	server := exec.CommandContext(t.Context(), program)
	for _, argument := range p.arguments {
		server.Args = append(server.Args, strings.ReplaceAll(argument, "ADDRESS", address))
	}
	log, err := os.Create(filepath.Join(dir, "log"))
	require.NoError(t, err)
	server.Dir, server.Env, server.Stdout, server.Stderr = dir, []string{"HOME=" + dir}, log, log
	require.NoError(t, server.Start())
	t.Cleanup(func() {
		require.Error(t, server.Wait(), "the end of the test kills it")
		require.NoError(t, log.Close())
		if text, err := os.ReadFile(log.Name()); t.Failed() && err == nil {
			t.Logf("the log of %s:\n%.4000s", p.Name, text)
		}
	})
	await.Until(t, p.Name+" forwards requests", func() bool { return forwards(t, address, p.path) })
	return "http://" + address + p.path
}

// forwards reports whether a gateway answers through the proxy. Traefik listens before it knows its routes.
func forwards(t *testing.T, address, path string) bool {
	c, err := new(net.Dialer).DialContext(t.Context(), "tcp", address)
	if err != nil {
		return false
	}
	defer c.Close()
	if _, err := fmt.Fprintf(c, "GET %s/livez HTTP/1.0\r\nHost: %s\r\n\r\n", path, address); err != nil {
		return false
	}
	answer, err := io.ReadAll(c)
	return err == nil && strings.Contains(strings.ToLower(string(answer)), "\r\nrequest-id:")
}
