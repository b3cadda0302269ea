// Package nginx runs a real nginx with the configuration of the manual.
package nginx

import (
	"cmp"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/freeport"
	"github.com/kringdb/kring/internal/testkit/await"
)

// Path is where the manual's second configuration serves the gateways.
const Path = "/kring"

// Need returns the program. Without it, Need skips the test, or fails it if KRING_TEST_NGINX is "required".
func Need(t *testing.T) string {
	t.Helper()
	inPath, _ := exec.LookPath("nginx") // it is empty after an error
	program, err := exec.LookPath(cmp.Or(inPath, "/usr/sbin/nginx"))
	if err != nil {
		require.NotEqual(t, "required", os.Getenv("KRING_TEST_NGINX"), err)
		t.Skip("needs nginx in the PATH, such as that of Debian's package nginx")
	}
	return program
}

// Start runs nginx before the gateways, each IP:PORT, until the test ends. manual is the file docs/tools.md. path is
// empty or Path. Start returns the URL of the gateways' root, without a slash at the end.
func Start(t *testing.T, manual, path string, gateways ...string) string {
	t.Helper()
	program, dir := Need(t), t.TempDir()
	ports, err := freeport.Find(1)
	require.NoError(t, err)
	address := fmt.Sprint("127.0.0.1:", ports[0])
	config := "daemon off; master_process off; pid nginx.pid; events {} http { access_log off;\n"
	for _, kind := range []string{"client_body", "proxy", "fastcgi", "uwsgi", "scgi"} {
		config += fmt.Sprintf("%s_temp_path %[1]s;\n", kind)
	}
	config += documentedSite(t, manual, path, address, gateways) + "}\n"
	require.NoError(t, os.WriteFile(filepath.Join(dir, "nginx.conf"), []byte(config), 0o600))
	flags := []string{"-p", dir, "-c", "nginx.conf", "-e", "error.log"}
	output, err := exec.CommandContext(t.Context(), program, append(flags, "-t")...).CombinedOutput()
	require.NoError(t, err, "%s", output)
	server := exec.CommandContext(t.Context(), program, flags...)
	require.NoError(t, server.Start())
	t.Cleanup(func() {
		require.Error(t, server.Wait(), "the end of the test kills it")
		if log, err := os.ReadFile(filepath.Join(dir, "error.log")); t.Failed() && err == nil {
			t.Logf("the log of nginx:\n%.4000s", log)
		}
	})
	await.Until(t, "nginx listens", func() bool {
		c, err := new(net.Dialer).DialContext(t.Context(), "tcp", address)
		return err == nil && c.Close() == nil
	})
	return "http://" + address + path
}

// documentedSite changes only the addresses in the manual's configuration.
func documentedSite(t *testing.T, manual, path, address string, gateways []string) string {
	text, err := os.ReadFile(manual)
	require.NoError(t, err)
	blocks := regexp.MustCompile("(?s)```nginx\n(.*?)```").FindAllStringSubmatch(string(text), -1)
	require.NotEmpty(t, blocks, "the manual has no configuration")
	site := blocks[0][1]
	replace := func(pattern string, with func(found string) string) {
		found := regexp.MustCompile(pattern).FindString(site)
		require.NotEmpty(t, found, "the manual's configuration lacks %s", pattern)
		site = strings.Replace(site, found, with(found), 1)
	}
	replace(`listen 80;`, func(string) string { return "listen " + address + ";" })
	replace(`server 127\.0\.0\.1:8080.*\n`, func(line string) (lines string) {
		for _, gateway := range gateways {
			lines += strings.Replace(line, "127.0.0.1:8080", gateway, 1)
		}
		return lines
	})
	if path != "" {
		require.Len(t, blocks, 2, "the manual has no configuration for a path")
		replace(`location / \{[^}]*\}`, func(string) string { return blocks[1][1] })
	}
	return site
}
