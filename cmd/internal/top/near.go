package top

import (
	"fmt"
	"strings"

	"github.com/kringdb/kring/cmd/internal/output"
	"github.com/kringdb/kring/gateway/api"
)

// nearSection shows for each zone with gateways how many reads have stayed in it.
func nearSection(s *Snapshot, o *Options) (section, bool) {
	if s.Members.Value == nil {
		return section{}, false
	}
	zone, near := &column{title: "ZONE"}, &column{title: "NEAR", alignRight: true}
	reasons := &column{title: "OTHER READS", maxWidth: o.Width / 2}
	for _, r := range s.Members.Value.NearReads() {
		zone.add(strong, sanitize(r.Zone))
		if r.Reads() == 0 {
			near.add(faint, "no reads")
		} else {
			near.add(normal, output.Percent(r.Near()))
		}
		reasons.add(normal, remoteReadReasons(&r, "  "))
	}
	head, rows := layoutTable(o.Width, []*column{zone, near, reasons}, []*column{zone, near})
	return section{head: head, rows: rows, minRows: 3, rowsPerRound: 1}, len(rows) > 0
}

// remoteReadReasons returns why reads have left the zone, each reason with its share of all reads.
func remoteReadReasons(r *api.NearReads, between string) string {
	var all []string
	for _, reason := range r.Reasons() {
		all = append(all, sanitize(reason)+" "+output.FinePercent(r.Share(reason)))
	}
	return strings.Join(all, between)
}

// plainNear returns a line for each zone with gateways.
func plainNear(m *api.Members) string {
	var b strings.Builder
	for _, r := range m.NearReads() {
		text := fmt.Sprintf("near zone %s reads %d near %s %s", sanitize(r.Zone), r.Reads(), output.Percent(r.Near()), remoteReadReasons(&r, " "))
		fmt.Fprintln(&b, strings.TrimRight(text, " "))
	}
	return b.String()
}
