package importer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/gateway/api"
)

// defaultMaxValue is the default of a gateway's --max-value-bytes.
const defaultMaxValue = 1 << 20

// Target is the cluster that gets the records. It asks a gateway about the cluster once, and only if an import needs that.
type Target struct {
	Client  *rest.Client
	Timeout time.Duration // limits a request, and the time without any success
	Notice  func(text string)
	// Optional says that the work needs no cluster. If no gateway answers at once, the defaults then apply.
	Optional bool

	proxyLimit         atomic.Int64 // half of the last request that a proxy has refused; 0: there was none
	cachedCluster      *api.Cluster
	clusterErr         error // why cachedCluster is empty
	clockOffset        *time.Duration
	warnedDefaultLimit bool // the user knows that the default applies
}

// cluster returns the state of the cluster. It is empty if the gateway refuses to tell it. It waits while gateways fail.
func (t *Target) cluster(ctx context.Context) (*api.Cluster, error) {
	for retries := rest.NewRetrier(t.Timeout); t.cachedCluster == nil; {
		call, cancel := context.WithTimeout(ctx, t.Timeout)
		cluster, err := t.Client.Cluster(call)
		cancel()
		var p *rest.Problem
		switch {
		case err == nil:
			t.cachedCluster = cluster
		case ctx.Err() == nil && t.Optional, errors.As(err, &p) && !p.Retryable:
			t.cachedCluster, t.clusterErr = &api.Cluster{}, err
		case !retries.WaitForRetry(ctx):
			if ctx.Err() != nil {
				err = exit.ErrInterrupted
			}
			return nil, err
		}
	}
	return t.cachedCluster, nil
}

// MaxValue returns the size of the largest value that the gateway accepts.
func (t *Target) MaxValue(ctx context.Context) (int, error) {
	cluster, err := t.cluster(ctx)
	if err != nil {
		return 0, err
	}
	if cluster.MaxValueBytes == 0 && !t.warnedDefaultLimit {
		t.warnedDefaultLimit = true
		t.Notice(fmt.Sprintf("assuming that values may have %d bytes, because the gateway has not told its limit: %v",
			defaultMaxValue, t.clusterErr))
	}
	return int(cmp.Or(cluster.MaxValueBytes, defaultMaxValue)), nil
}

// ClockOffset returns how far the gateway's clock is ahead of this machine's. The Date of an answer has whole seconds, so a difference of
// less than two counts as none. Without such an answer, the result is 0.
func (t *Target) ClockOffset(ctx context.Context) time.Duration {
	if t.clockOffset != nil {
		return *t.clockOffset
	}
	t.clockOffset = new(time.Duration)
	call, cancel := context.WithTimeout(ctx, t.Timeout)
	defer cancel()
	asked := time.Now()
	answer, err := t.Client.Do(call, rest.Request{Method: http.MethodGet, Path: "/livez"})
	if err != nil {
		return 0
	}
	defer answer.Body.Close()
	date, err := http.ParseTime(answer.Header.Get("Date"))
	if err != nil {
		return 0
	}
	half := time.Since(asked) / 2
	if ahead := date.Add(time.Second / 2).Sub(asked.Add(half)); ahead.Abs() > 3*time.Second/2+half {
		*t.clockOffset = ahead
		t.Notice(fmt.Sprintf("the clocks of this machine and of the gateway differ by %s: the gateway's clock applies", ahead.Abs().Round(time.Second)))
	}
	return *t.clockOffset
}
