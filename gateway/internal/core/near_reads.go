package core

import (
	"context"
	"sync"
	"time"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring/client"
)

// zoneReadsInterval is the time between two samples. A heartbeat reports the reads since the older one.
const zoneReadsInterval = 5 * time.Second

// zoneReads turns the client's counters into those of the last seconds.
type zoneReads struct {
	olderSample, newerSample client.ZoneReads
	lastSampleTime           time.Time // the time of newerSample
}

// recent returns nil if the gateway has no zone.
func (z *zoneReads) recent(stats client.Stats, now time.Time) *kringv1.NearReads {
	if stats.Zone == "" {
		return nil
	}
	if now.Sub(z.lastSampleTime) >= zoneReadsInterval {
		z.olderSample, z.newerSample, z.lastSampleTime = z.newerSample, stats.ZoneReads, now
	}
	r, before := &kringv1.NearReads{Zone: stats.Zone, Outcomes: map[string]uint64{}}, z.olderSample.ByOutcome()
	for outcome, count := range stats.ZoneReads.ByOutcome() {
		if count > before[outcome] {
			r.Outcomes[outcome] = count - before[outcome]
		}
	}
	return r
}

// maxNearReadPages is the most pages that a gateway reads one by one. More pages are cheaper in one request to the primary.
const maxNearReadPages = 16

// ReadPages runs gets of a tree's pages. They need not be of one moment, because a page's stamp proves that it belongs to its head.
// So a gateway with a zone reads each page alone, which a near copy can answer. A page that cannot be read has the error in its result.
func (c *Client) ReadPages(ctx context.Context, gets []client.Op) ([]client.OpResult, error) {
	if len(gets) > maxNearReadPages || c.Stats().Zone == "" {
		return c.Atomic(ctx, gets)
	}
	results := make([]client.OpResult, len(gets))
	var reading sync.WaitGroup
	for i := range gets {
		reading.Go(func() { results[i].Value, results[i].Err = c.Get(ctx, gets[i].Key) })
	}
	reading.Wait()
	return results, nil
}
