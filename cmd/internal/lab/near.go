package lab

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/kringdb/kring/bench"
	"github.com/kringdb/kring/cmd/internal/output"
	"github.com/kringdb/kring/gateway/api"
)

// nearReadNotes returns the share of near reads in each zone at the end of a run. Without zones, there are no notes.
func nearReadNotes(ctx context.Context, target bench.Target) (notes []string) {
	switch t := target.(type) {
	case *bench.Client:
		if stats := t.Stats(); stats.Zone != "" {
			notes = append(notes, nearReadNote("the client", &api.NearReads{Zone: stats.Zone, Outcomes: stats.ZoneReads.ByOutcome()}))
		}
	case *bench.REST:
		zones := fetchNearReadsByZone(ctx, t)
		for i := range zones {
			if zones[i].Reads() > 0 {
				notes = append(notes, nearReadNote("last seconds of the gateways", &zones[i]))
			}
		}
	}
	return notes
}

// fetchNearReadsByZone returns nothing if the cluster does not answer, or the token may not ask. The run's figures are
// valid without it.
func fetchNearReadsByZone(ctx context.Context, t *bench.REST) []api.NearReads {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	var members api.Members
	if answer, err := t.Send(ctx, bench.Request{Method: "GET", Path: api.MembersPath}); err != nil || json.Unmarshal(answer.Body, &members) != nil {
		return nil
	}
	return members.NearReads()
}

func nearReadNote(of string, r *api.NearReads) string {
	text := fmt.Sprintf("%s in zone %q: %s of %d reads were near", of, r.Zone, output.Percent(r.Near()), r.Reads())
	for _, reason := range r.Reasons() {
		text += fmt.Sprintf(", %s %s", reason, output.FinePercent(r.Share(reason)))
	}
	return text
}
