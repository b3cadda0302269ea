package exchange

import (
	"net/http"
	"time"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/internal/clientstats"
	"github.com/kringdb/kring/proto/kverr"
)

// minClientTimeout is the wait for the cluster after which a client that leaves has seen its own timeout, so that its
// request has failed. One that leaves earlier has lost interest, as at the end of a long poll.
const minClientTimeout = 100 * time.Millisecond

// observeAnswer counts a client's request when its answer begins.
func (x *Exchange) observeAnswer(now time.Time) {
	if !x.ForKeys || x.ObservedPerLine {
		return
	}
	took := core.NoLatency
	if x.ClusterLatency > 0 || x.Status < http.StatusBadRequest && isRangePath(x.Request.URL.Path) {
		took = now.Sub(x.LatencyStart)
	}
	failed := x.Status >= http.StatusInternalServerError
	if x.Outcome == kverr.Name(kverr.Canceled) {
		waited := x.ClusterLatency > 0 || isRangePath(x.Request.URL.Path)
		failed = waited && now.Sub(x.LatencyStart) >= minClientTimeout
	}
	x.pool.core.ObserveLatency(took, failed)
}

// ObserveBrokenAnswer counts the failure of a listing or a deletion whose answer has begun, unless its client has
// left.
func (x *Exchange) ObserveBrokenAnswer(err error) {
	counted := x.ForKeys && x.Status < http.StatusBadRequest && isRangePath(x.Request.URL.Path)
	if counted && x.Request.Context().Err() == nil && clientstats.IsFailure(kverr.CodeOf(err)) {
		core.ObserveLateFailure(x.pool.core)
	}
}

// isRangePath reports whether a path lists, counts or deletes many keys. Its latency is the time until the answer
// begins.
func isRangePath(path string) bool { return path == api.KeysPath || path == api.ElementsPath }
