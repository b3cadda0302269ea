package importer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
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
	Timeout time.Duration // of a request, and of the time without any success
	Notice  func(text string)
	// Optional says that the work needs no cluster. If no gateway answers at once, the defaults then apply.
	Optional bool

	known   *api.Cluster
	refusal error // why known is empty
	assumed bool  // the user knows that the default applies
}

// cluster returns the state of the cluster. It is empty if the gateway refuses to tell it. It waits while gateways fail.
func (t *Target) cluster(ctx context.Context) (*api.Cluster, error) {
	for retries := rest.NewPatience(t.Timeout); t.known == nil; {
		call, cancel := context.WithTimeout(ctx, t.Timeout)
		cluster, err := t.Client.Cluster(call)
		cancel()
		var p *rest.Problem
		switch {
		case err == nil:
			t.known = cluster
		case ctx.Err() == nil && t.Optional, errors.As(err, &p) && !p.Retryable:
			t.known, t.refusal = &api.Cluster{}, err
		case !retries.Again(ctx):
			if ctx.Err() != nil {
				err = exit.ErrInterrupted
			}
			return nil, err
		}
	}
	return t.known, nil
}

// MaxValue returns the size of the largest value that the gateway accepts.
func (t *Target) MaxValue(ctx context.Context) (int, error) {
	cluster, err := t.cluster(ctx)
	if err != nil {
		return 0, err
	}
	if cluster.MaxValueBytes == 0 && !t.assumed {
		t.assumed = true
		why := cmp.Or(t.refusal, errors.New("it runs an older release"))
		t.Notice(fmt.Sprintf("assuming that values may have %d bytes, because the gateway has not told its limit: %v", defaultMaxValue, why))
	}
	return int(cmp.Or(cluster.MaxValueBytes, defaultMaxValue)), nil
}
