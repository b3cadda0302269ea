package keys

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/cli/clitest"
	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/internal/testkit/virtual"
)

// TestWatchTimeoutCoversThePresentState: a gateway sends this first line even if all partitions are offline.
func TestWatchTimeoutCoversThePresentState(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		address, _ := clitest.Gateway(t, func(w http.ResponseWriter, r *http.Request) {
			fmt.Fprintln(w, `{"event":"position","position":"none"}`)
			if http.NewResponseController(w).Flush() == nil {
				<-r.Context().Done()
			}
		})
		code, _, errs := kring("watch", "--initial", "--timeout", "100ms", "--addr", address)
		require.Equal(t, exit.Failed, code)
		require.Contains(t, errs, "did not begin within 100ms")
	})
}

// streaming returns the address of a gateway that sends these lines, and then nothing.
func streaming(t *testing.T, lines ...string) string {
	address, _ := clitest.Gateway(t, func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintln(w, strings.Join(lines, "\n"))
		if http.NewResponseController(w).Flush() == nil {
			<-r.Context().Done()
		}
	})
	return address
}

func TestWatchOfOneKeyRunsNothingAtAReset(t *testing.T) {
	const reset, synced = `{"event":"reset","position":"none"}`, `{"event":"synced","position":"p"}`
	put := `{"event":"put","key":"k","version":1,"value":"v"}`
	address := streaming(t, reset, put, synced, reset, synced, reset, synced, put)
	code, out, errs := kring("watch", "k", "--exact", "-n", "3", "--exec", "echo $WATCH_EVENT $WATCH_KEY $(cat)", "--addr", address)
	require.Equal(t, exit.OK, code, errs)
	require.Equal(t, "put k v\ndelete k\nput k v\n", out)
}

func TestWatchWithALimitEndsAfterAWholeTransaction(t *testing.T) {
	lines := []string{
		`{"event":"stalled","position":"p","partitions":1,"reason":"one is offline"}`,
		`{"event":"put","key":"{t}a","version":1,"bytes":0}`, `{"event":"put","key":"{t}b","version":1,"bytes":0}`,
		`{"event":"position","position":"q"}`,
	}
	code, out, errs := kring("watch", "-n", "1", "-o", "json", "--addr", streaming(t, lines...))
	require.Equal(t, exit.OK, code, errs)
	require.Equal(t, strings.Join(lines, "\n")+"\n", out)
	require.Contains(t, errs, "The watch is incomplete: one is offline")
}
