// Command load writes and reads values through a gateway until SIGTERM, half of the clients with a new connection for each
// request. It prints the number of requests and of failures, and exits with 1 if any request failed. The tests of
// containers run it while members restart. It reads KRING_CA and KRING_TOKEN, as kring does.
package main

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/signal"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

const (
	clientCount        = 8
	valueBytes         = 4 << 10
	requestInterval    = 5 * time.Millisecond // between the requests of a client
	maxPrintedFailures = 10                   // failures that are printed
)

type load struct {
	url        string
	tls        *tls.Config
	requests   atomic.Int64
	failures   atomic.Int64
	mu         sync.Mutex
	maxLatency time.Duration
}

func main() {
	if !run() {
		os.Exit(1)
	}
}

// run reports whether all requests succeeded.
func run() bool {
	l := &load{}
	flag.StringVar(&l.url, "url", "http://127.0.0.1:8080", "gateway")
	flag.Parse()
	if path := os.Getenv("KRING_CA"); path != "" {
		l.tls = &tls.Config{RootCAs: x509.NewCertPool(), MinVersion: tls.VersionTLS12}
		text, err := os.ReadFile(path)
		if err != nil || !l.tls.RootCAs.AppendCertsFromPEM(text) {
			fmt.Println("KRING_CA names no file with certificates:", path, err)
			return false
		}
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	defer stop()
	var all sync.WaitGroup
	for i := range clientCount {
		all.Go(func() { l.runClient(ctx, i) })
	}
	all.Wait()
	fmt.Printf("%d requests, %d failed, the slowest took %s\n", l.requests.Load(), l.failures.Load(), l.maxLatency.Round(time.Millisecond))
	return l.failures.Load() == 0 && l.requests.Load() > 0
}

// runClient writes a value and reads it back until ctx ends.
func (l *load) runClient(ctx context.Context, number int) {
	c := &http.Client{Timeout: 30 * time.Second, Transport: &http.Transport{DisableKeepAlives: number%2 == 0, TLSClientConfig: l.tls}}
	for n := 0; ctx.Err() == nil; n++ {
		url := fmt.Sprintf("%s/v1/kv/load/%d/%d", l.url, number, n%1000)
		value := bytes.Repeat([]byte{byte(n)}, valueBytes)
		l.request(c, http.MethodPut, url, value)
		if got := l.request(c, http.MethodGet, url, nil); got != nil && !bytes.Equal(got, value) {
			l.recordFailure(fmt.Errorf("GET %s: not the value that was written", url))
		}
		select {
		case <-ctx.Done():
		case <-time.After(requestInterval):
		}
	}
}

// request returns the body of the answer, or nil after a failure.
func (l *load) request(c *http.Client, method, url string, body []byte) []byte {
	began := time.Now()
	answer, err := doRequest(c, method, url, body)
	took := time.Since(began)
	l.requests.Add(1)
	l.mu.Lock()
	l.maxLatency = max(l.maxLatency, took)
	l.mu.Unlock()
	if err != nil {
		l.recordFailure(err)
	}
	return answer
}

func doRequest(c *http.Client, method, url string, body []byte) ([]byte, error) {
	request, err := http.NewRequestWithContext(context.Background(), method, url, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	if token := os.Getenv("KRING_TOKEN"); token != "" {
		request.Header.Set("Authorization", "Bearer "+token)
	}
	response, err := c.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	answer, err := io.ReadAll(response.Body)
	if err == nil && response.StatusCode/100 != 2 {
		err = fmt.Errorf("%s %s: %s: %s", method, url, response.Status, answer)
	}
	if err != nil {
		return nil, err
	}
	return answer, nil
}

func (l *load) recordFailure(err error) {
	if l.failures.Add(1) <= maxPrintedFailures {
		fmt.Println(time.Now().Format(time.TimeOnly), err)
	}
}
