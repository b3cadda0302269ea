package web

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/browser"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// redAt returns an expression that is true if the ring has the colour of failures just outside a partition.
func redAt(partition string) string {
	return `import('/dashboard/colours.js').then(({ ink }) => {
		const c = document.querySelector('#ring'), a = 2 * Math.PI * (` + partition + ` + .5) / 1024 - Math.PI / 2, r = c.width / 2 - 31
		const copy = new OffscreenCanvas(c.width, c.height).getContext('2d')
		copy.drawImage(c, 0, 0)
		const [red, green, blue, alpha] = copy.getImageData(c.width / 2 + r * Math.cos(a), c.width / 2 + r * Math.sin(a), 1, 1).data
		return alpha > 100 && ink('bad').match(/\d+/g).every((want, i) => Math.abs(want - [red, green, blue][i]) < 8)
	})`
}

// TestPageShowsTheWorstFirst loses a zone of nodes with long names. A few partitions stop, and 3 of 5,120 requests fail.
func TestPageShowsTheWorstFirst(t *testing.T) {
	slowtest.Mark(t)
	s, p := &scene{size: 21, what: "drain", zones: true, prefix: "prod-kring-node-", errors: 3}, browser.Open(t)
	h := s.start(t)
	h.twin.Mu.Lock()
	for _, n := range h.twin.Info.GetNodes() {
		n.Down = new(strings.HasSuffix(n.GetMember().GetZone(), "c"))
	}
	h.twin.Info.Problems = []*kringv1.PartitionProblem{{Partition: 100,
		Kind: kringv1.PartitionProblem_KIND_UNDER_REPLICATED}}
	for _, partition := range []uint32{200, 333, 334, 700, 905} {
		h.twin.Info.Problems = append(h.twin.Info.Problems,
			&kringv1.PartitionProblem{Partition: partition, Kind: kringv1.PartitionProblem_KIND_OFFLINE})
	}
	h.twin.Mu.Unlock()
	p.Navigate("http://" + h.address)
	p.UntilText("#story", "Zone eu-central-1c is down. 5 of 1,024 partitions cannot serve")
	require.Contains(t, requireLabelsApart(t, p, s), "cannot serve")
	for partition, want := range map[string]bool{"200": true, "100": false} {
		var red bool
		p.Eval(redAt(partition), &red)
		require.Equal(t, want, red, "partition %s", partition)
	}
	p.UntilText("#plot", "errors in red, up to 3/s")
	p.Until(`document.querySelector('#plot .errors').getBBox().height > 20`)

	// A name that is cut at its beginning still shows its last words.
	const hidden = `[...document.querySelectorAll('.nodes .name')].filter(e => e.scrollWidth > e.clientWidth && e.clientWidth < 40).length`
	var count int
	p.Eval(`[...document.querySelectorAll('.nodes .name')].filter(e => e.scrollWidth > e.clientWidth).length`, &count)
	require.Zero(t, count, "a large window has whole names")
	require.Regexp(t, `Bytes\s+Load/s\s+p99`, p.Text(".nodes thead"))
	s.keepPictures(t, p)
	p.Resize(390, 844)
	p.Eval(hidden, &count)
	require.Zero(t, count)
	require.Empty(t, p.Faults())
}

func TestPageShortensNames(t *testing.T) {
	slowtest.Mark(t)
	h, p := start(t), browser.Open(t)
	p.Navigate("http://" + h.address)
	for names, want := range map[string]string{
		"n1 prod-kring-node-1 prod-kring-node-19":             "n1 …1 …19",
		"prod-kring-eu-01 prod-kring-us-01 prod-kring-us-02":  "…eu-01 …us-01 …us-02",
		"ip-10-0-1-23.ec2.internal ip-10-0-1-24.ec2.internal": "…23… …24…",
		"kring-node-1 kring-node-2":                           "kring-node-1 kring-node-2",
	} {
		var got string
		p.Eval(`import('/dashboard/names.js').then(({ briefOf }) => '`+names+`'.split(' ').map((name, _, all) => briefOf(all, name)).join(' '))`, &got)
		require.Equal(t, want, got)
	}
}
