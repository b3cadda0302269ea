package local

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"time"
)

// readyPollInterval is the pause between two polls of an endpoint that is not ready.
const readyPollInterval = 20 * time.Millisecond

// AwaitReady returns once url answers 200, or ctx's error with what was seen last.
func AwaitReady(ctx context.Context, url string) error {
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: 2 * time.Second}
	ticker := time.NewTicker(readyPollInterval)
	defer ticker.Stop()
	for {
		seen, ok := probeReady(ctx, client, url)
		if ok {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("%w; last seen: %s", ctx.Err(), seen)
		case <-ticker.C:
		}
	}
}

func probeReady(ctx context.Context, client *http.Client, url string) (seen string, ok bool) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err.Error(), false
	}
	response, err := client.Do(request)
	if err != nil {
		return err.Error(), false
	}
	defer response.Body.Close()
	// The body only goes into the message, so a part of it is enough.
	body, _ := io.ReadAll(io.LimitReader(response.Body, 512))
	return fmt.Sprintf("%s answered %s: %s", url, response.Status, body), response.StatusCode == http.StatusOK
}
