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
	zone, near := &column{title: "ZONE"}, &column{title: "NEAR", right: true}
	reasons := &column{title: "OTHER READS", most: o.Width / 2}
	for _, r := range s.Members.Value.NearReads() {
		zone.add(strong, clean(r.Zone))
		if r.Reads() == 0 {
			near.add(faint, "no reads")
		} else {
			near.add(normal, output.Percent(r.Near()))
		}
		reasons.add(normal, nearReasons(&r, "  "))
	}
	head, rows := table(o.Width, []*column{zone, near, reasons}, []*column{zone, near})
	return section{head: head, rows: rows, least: 3, turns: 1}, len(rows) > 0
}

// nearReasons returns why reads have left the zone, each reason with its share of all reads.
func nearReasons(r *api.NearReads, between string) string {
	var all []string
	for _, reason := range r.Reasons() {
		all = append(all, clean(reason)+" "+output.FinePercent(r.Share(reason)))
	}
	return strings.Join(all, between)
}

// plainNear returns a line for each zone with gateways.
func plainNear(m *api.Members) string {
	var b strings.Builder
	for _, r := range m.NearReads() {
		text := fmt.Sprintf("near zone %s reads %d near %s %s", clean(r.Zone), r.Reads(), output.Percent(r.Near()), nearReasons(&r, " "))
		fmt.Fprintln(&b, strings.TrimRight(text, " "))
	}
	return b.String()
}
