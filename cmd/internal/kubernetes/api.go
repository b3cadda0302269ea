// Package kubernetes makes the two requests that Kring needs from the Kubernetes API: it reads the zone of a machine, and
// creates Secrets. It runs in a pod, with the token of the pod's service account.
package kubernetes

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"
)

const (
	// AccountDir is where Kubernetes mounts the files of a pod's service account.
	AccountDir = "/var/run/secrets/kubernetes.io/serviceaccount"

	requestTimeout   = 10 * time.Second
	maxResponseBytes = 16 << 20
)

// API is a client of the Kubernetes API for one namespace.
type API struct {
	baseURL, token, namespace string
	client                    *http.Client
}

// Open returns a client with the service account in dir. getenv reads the environment, in which Kubernetes names its API.
func Open(dir string, getenv func(string) string) (*API, error) {
	host, port := getenv("KUBERNETES_SERVICE_HOST"), getenv("KUBERNETES_SERVICE_PORT")
	if host == "" || port == "" {
		return nil, errors.New("KUBERNETES_SERVICE_HOST and KUBERNETES_SERVICE_PORT are not set: run this in a pod")
	}
	files := map[string]string{}
	for _, name := range []string{"token", "namespace", "ca.crt"} {
		text, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			return nil, fmt.Errorf("service account: %w: set automountServiceAccountToken in the pod", err)
		}
		files[name] = strings.TrimSpace(string(text))
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM([]byte(files["ca.crt"])) {
		return nil, fmt.Errorf("service account: %s has no certificate", filepath.Join(dir, "ca.crt"))
	}
	return &API{
		baseURL: "https://" + net.JoinHostPort(host, port), token: files["token"], namespace: files["namespace"],
		client: &http.Client{Timeout: requestTimeout, Transport: &http.Transport{
			DisableKeepAlives: true, TLSClientConfig: &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12},
		}},
	}, nil
}

// statusError is an answer with a status other than 2xx.
type statusError struct {
	status  int
	message string
}

func (e *statusError) Error() string {
	return fmt.Sprintf("the Kubernetes API returns %d: %s", e.status, e.message)
}

// call sends a request with a JSON body, which may be nil, and returns the body of the answer.
func (a *API) call(ctx context.Context, method, path string, body []byte) ([]byte, error) {
	request, err := http.NewRequestWithContext(ctx, method, a.baseURL+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	request.Header.Set("Authorization", "Bearer "+a.token)
	request.Header.Set("Content-Type", "application/json")
	response, err := a.client.Do(request)
	if err != nil {
		return nil, err
	}
	answer, err := io.ReadAll(io.LimitReader(response.Body, maxResponseBytes))
	if err := errors.Join(err, response.Body.Close()); err != nil {
		return nil, err
	}
	if response.StatusCode/100 == 2 {
		return answer, nil
	}
	var status struct {
		Message string `json:"message"`
	}
	if json.Unmarshal(answer, &status) != nil || status.Message == "" {
		status.Message = http.StatusText(response.StatusCode)
	}
	return nil, &statusError{response.StatusCode, status.Message}
}
