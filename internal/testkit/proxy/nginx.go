package proxy

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// The configurations of nginx.
var (
	// Nginx has the configuration of the manual.
	Nginx = nginx("nginx", "", documentedSite)
	// NginxBelowPath has the manual's second configuration, which serves the gateways below a path.
	NginxBelowPath = nginx("nginx below a path", "/kring", documentedSite)
	// Ingress has the default limits of Kubernetes' ingress-nginx.
	Ingress = nginx("ingress", "", func(_ *testing.T, _, address string, gateways []string) string {
		return ingressSite(address, gateways, nil)
	})
	// ChartIngress is Ingress with the annotations of the Helm chart.
	ChartIngress = nginx("chart's ingress", "", func(t *testing.T, _, address string, gateways []string) string {
		return ingressSite(address, gateways, chartAnnotations(t))
	})
)

func nginx(name, path string, site func(t *testing.T, path, address string, gateways []string) string) Proxy {
	return Proxy{
		Name: name, program: "nginx", path: path, arguments: []string{"-p", ".", "-c", configFile, "-e", "stderr"},
		config: func(t *testing.T, address string, gateways []string) string {
			config := "daemon off; master_process off; pid nginx.pid; events {} http { access_log off;\n"
			for _, kind := range []string{"client_body", "proxy", "fastcgi", "uwsgi", "scgi"} {
				config += fmt.Sprintf("%s_temp_path %[1]s;\n", kind)
			}
			return config + site(t, path, address, gateways) + "}\n"
		},
	}
}

// ingressSite returns the directives with which ingress-nginx serves an Ingress that has these annotations.
func ingressSite(address string, gateways []string, annotations map[string]string) string {
	values := map[string]string{
		"proxy-body-size": "1m", "proxy-buffer-size": "4k", "proxy-busy-buffers-size": "8k",
		"proxy-read-timeout": "60", "proxy-send-timeout": "60",
		"address": address, "servers": each("server %s max_fails=0;", gateways),
	}
	maps.Copy(values, annotations)
	return os.Expand(`large_client_header_buffers 4 8k;
		upstream kring { ${servers} keepalive 320; }
		server {
			listen ${address};
			location / {
				client_max_body_size ${proxy-body-size};
				proxy_connect_timeout 5s;
				proxy_send_timeout ${proxy-send-timeout}s;
				proxy_read_timeout ${proxy-read-timeout}s;
				proxy_buffering off;
				proxy_buffer_size ${proxy-buffer-size};
				proxy_buffers 4 ${proxy-buffer-size};
				proxy_busy_buffers_size ${proxy-busy-buffers-size};
				proxy_http_version 1.1;
				proxy_next_upstream_tries 3;
				proxy_set_header Connection "";
				proxy_set_header Host $http_host;
				proxy_set_header X-Request-ID $request_id;
				proxy_set_header X-Forwarded-For $remote_addr;
				proxy_pass http://kring;
			}
		}`, func(name string) string {
		if value, ok := values[name]; ok {
			return value
		}
		return "$" + name // a variable of nginx
	})
}

func chartAnnotations(t *testing.T) map[string]string {
	annotations := map[string]string{}
	pattern := regexp.MustCompile(`"nginx\.ingress\.kubernetes\.io/([a-z-]+)" "([^"]*)"`)
	template := repositoryFile(t, "deploy/helm/kring/templates/ingress.yaml")
	for _, match := range pattern.FindAllStringSubmatch(template, -1) {
		annotations[match[1]] = match[2]
	}
	return annotations
}

// repositoryFile returns a file of the repository in which the test runs.
func repositoryFile(t *testing.T, name string) string {
	dir, err := os.Getwd()
	require.NoError(t, err)
	for ; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if text, err := os.ReadFile(filepath.Join(dir, name)); err == nil {
			return string(text)
		}
	}
	require.FailNow(t, "no parent directory has "+name)
	return ""
}

// documentedSite changes only the addresses in the manual's configuration.
func documentedSite(t *testing.T, path, address string, gateways []string) string {
	blocks := regexp.MustCompile("(?s)```nginx\n(.*?)```").FindAllStringSubmatch(repositoryFile(t, "docs/tools.md"), -1)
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
