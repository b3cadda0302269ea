package main

import (
	"fmt"
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/exit"
)

// TestWatchTimeoutCoversThePresentState: a gateway sends this first line even if all partitions are offline.
func TestWatchTimeoutCoversThePresentState(t *testing.T) {
	address, _ := told(t, func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintln(w, `{"event":"position","position":"none"}`)
		if http.NewResponseController(w).Flush() == nil {
			<-r.Context().Done()
		}
	})
	code, _, errs := kring("watch", "--initial", "--timeout", "100ms", "--addr", address)
	require.Equal(t, exit.Failed, code)
	require.Contains(t, errs, "did not begin within 100ms")
}
