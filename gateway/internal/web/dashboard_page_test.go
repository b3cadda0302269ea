package web

import (
	"encoding/json"
	"fmt"
	"os"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/browser"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// These tests open the page in a real browser, with a simulated cluster. The tests in cmd/e2e use a real cluster.

// TestPageLocatesKeys checks that the page calculates the partition of a key as package ring does.
func TestPageLocatesKeys(t *testing.T) {
	slowtest.Mark(t)
	golden, err := os.ReadFile("../../../ring/testdata/partitions.golden")
	require.NoError(t, err)
	var keys [][]byte
	var want []string
	for line := range strings.Lines(string(golden)) {
		quoted, err := strconv.QuotedPrefix(line)
		require.NoError(t, err)
		key, err := strconv.Unquote(quoted)
		require.NoError(t, err)
		places := line[len(quoted):]
		if times, found := strings.CutPrefix(places, "×"); found { // a long key, of one byte repeated
			count, rest, _ := strings.Cut(times, " ")
			n, err := strconv.Atoi(count)
			require.NoError(t, err)
			key, places = strings.Repeat(key, n), rest
		}
		keys, want = append(keys, []byte(key)), append(want, strings.TrimSpace(places))
	}
	require.Greater(t, len(keys), 20)
	sent, err := json.Marshal(keys)
	require.NoError(t, err)
	h, p := start(t), browser.Open(t)
	p.Navigate("http://" + h.address)
	var got []string
	p.Eval(fmt.Sprintf(`import('/dashboard/place.js').then(({ locate }) => %s.map(key => [1, 7, 1024, 4096, 16384].map(size =>
		locate(Uint8Array.from(atob(key), c => c.charCodeAt(0)), size).partition + '/' + size).join(' ')))`, sent), &got)
	require.Equal(t, want, got)
}

// TestPageShowsHostileNamesAsText checks that the page shows markup in names and texts literally.
func TestPageShowsHostileNamesAsText(t *testing.T) {
	slowtest.Mark(t)
	const markup = `<img src=x onerror="document.title='taken'">`
	names := []string{markup, `"><script>document.title='taken'</script>`, `'; $(touch taken); '`}
	h := start(t, func(c *settings) { c.ClusterName = markup })
	table := *h.twin.Map
	table.Members = append([]ring.Member(nil), table.Members...)
	for i, name := range names {
		table.Members[i].Node = ring.NodeID(name)
		h.twin.Info.Nodes[i].Member.NodeId, h.twin.Info.Nodes[i].Member.Zone = name, markup
	}
	h.twin.Map = &table
	h.control.events[1].Text = markup
	h.control.operations = []*kringv1.Operation{{
		Id: 1, Kind: kringv1.OperationKind_OPERATION_KIND_DRAIN, NodeId: names[1], CopiesTotal: 4, Message: markup,
		State: kringv1.OperationState_OPERATION_STATE_RUNNING, StartedUnixMillis: twinStarted,
	}}
	p := browser.Open(t)
	p.Navigate("http://" + h.address)
	for _, name := range names {
		p.UntilText("#panel", name)
	}
	p.Click(names[0])
	p.UntilText("#panel", "Zone")
	p.Click("Drain…")
	p.UntilText("#panel", "Drain "+names[0])
	p.Keys(browser.Escape)
	p.Click("Activity")
	p.UntilText("#panel", markup)
	var brought int
	p.Eval(`document.querySelectorAll('main img, main script, header img').length`, &brought)
	require.Equal(t, 1, brought, "only the icon")
	require.Contains(t, p.Text("#status"), markup)
	require.Empty(t, p.Faults())
}

// TestPageTellsWhatHappens checks the title and the text for each state of the cluster.
func TestPageTellsWhatHappens(t *testing.T) {
	slowtest.Mark(t)
	h, p := start(t), browser.Open(t)
	p.Navigate("http://" + h.address)
	const at = 1_700_000_100_000
	for _, test := range []struct{ name, change, title, text string }{
		{"rest", ``, "4 partitions on 3 nodes", "Add a node"},
		{"silence", `silent = true`, "This gateway does not answer", "20 s ago"},
		{"forming", `s.table = null; s.cluster.waiting_for = '2 more nodes'`, "The cluster is forming", "It waits for 2 more nodes."},
		{"no coordinator", `s.cluster.health = 'unknown'`, "No coordinator answers", "last partition map"},
		{"takeover", `down('n2', 400); s.cluster.partitions.leaderless = 1`, "n2 is down. Other replicas take over", "1 partition waits for a new primary"},
		{"no takeover", `down('n2', 400); down('n3', 400); s.cluster.partitions.leaderless = 4`, "n2 and n3 are down. No partition serves", "all keys fail"},
		{"two silent", `s.members.nodes[0].report.suspect = s.members.nodes[1].report.suspect = true; s.cluster.partitions.leaderless = 4`, "No partition serves", "all keys fail"},
		{"offline", `down('n2', 400); s.cluster.partitions.offline = 2`, "n2 is down. 2 of 4 partitions cannot serve", "The other 2 partitions serve."},
		{"full disk", `s.cluster.partitions.blocked = 3`, "3 of 4 partitions cannot serve", "The other 1 partition serves."},
		{"catching up", `s.table.copies[0] = [0, 1]`, "Copies are missing. Every key still answers", "1 partition has 2 of 3 copies."},
		{"repair", `more('n4'); down('n2', 40000); s.rebalance.moves_left = 12`, "n2 is down. Every key still answers", "missing copies: 12 to go"},
		{"no repair", `more('n4'); down('n2', 40000)`, "n2 is down. Every key still answers", "No copy moves now"},
		{"stalled join", `more('n4'); down('n4', 4000); run('join', 'n4', 3, 2); s.operations[0].progress.label = 'waits'`, "n4 is down. The join waits", "2 copies still to move"},
		{
			"join in groups", `run('join', 'n3', 4, 1); s.rebalance.nodes = [{ node: 'n3', copies_after: 3 }]`,
			"n3 takes a little from everyone", "4 of 12 copies move, 3 of them to the new node. The other 67%",
		},
		{"join", `run('join', 'n3', 3, 1); s.rebalance.nodes = [{ node: 'n3', copies_after: 3 }]`, "n3 takes a little from everyone", "3 of 12 copies move, all to the new node. The other 75% stay where they are."},
		{"drain", `run('drain', 'n3', 4, 4)`, "n3 hands its copies to the others", "4 of 12 copies move."},
		{"paused", `run('drain', 'n3', 4, 3); s.operations[0].state = 'paused'`, "The drain is paused", "3 copies still to move"},
		{"all paused", `run('drain', 'n3', 4, 3); s.rebalance.settings.paused = true`, "Moves are paused", "3 copies still to move"},
		{"blocked drain", `run('drain', 'n3', 4, 3); s.operations[0].progress.label = 'waits'`, "The drain waits", "3 copies still to move"},
		{"balance paused", `s.cluster.balance = { busiest: { node: 'n2', ratio: 2.3 } }; s.rebalance.settings.balance_paused = true`, "n2 has 2.30× its share of the load", "balance is paused"},
		{"lost zone", `down('n2', 400); s.members.nodes[1].zone = 'b/machine=2'; s.cluster.lost_zones = ['b']`, "Zone b is down. Every key still answers", "2 of 3 copies"},
		{"skew", `s.cluster.balance = { busiest: { node: 'n2', ratio: 2.3 } }`, "n2 has 2.30× its share of the load", "about 45 s"},
		{
			"too hot", `s.cluster.balance = { busiest: { node: 'n2', ratio: 2.3 } }; s.cluster.concerns = [{ kind: 'hot_partition' }]`,
			"n2 has 2.30× its share of the load", "no placement can",
		},
		{"evened out", `s.cluster.balance = { hot_partitions: 6 }`, "Balanced, with 6 hot partitions", "primary of fewer others"},
		{
			"cooled", `s.cluster.balance = { hot_partitions: 1, heavy: [{ hot: true, cooled: true }] }`,
			"Balanced, with 1 cooled partition", "primary of fewer others",
		},
		{"groups", `s.members.nodes.forEach((n, i) => { n.group = i + 1 })`, "4 partitions on 3 nodes in 3 groups", "within one group"},
		{
			"weight", `run('set_weight', 'n3', 4, 3)`,
			"Copies move for the change of weight of n3", "4 of 12 copies move.",
		},
		{
			"paused weight", `run('set_weight', 'n3', 4, 3); s.operations[0].state = 'paused'`,
			"The change of weight is paused", "3 copies still to move. Reads",
		},
		{
			"pausing", `run('drain', 'n3', 4, 3); const [o] = s.operations; o.state = 'paused'
				o.progress.copies_moving = 2`,
			"The drain is paused", "2 moves in progress still finish.",
		},
		{
			"undone", `undo('remove', 60000); s.rebalance.moves_left = 2`,
			"The removal of n3 was undone", "2 copies still to move",
		},
		{"undone at once", `undo('set_zone', 1000)`, "The change of zone of n3 was undone", "No copy needs to move"},
		{
			"undone long ago", `undo('remove', 60000); s.rebalance.moves_left = 2; s.hour = [{ at: now, moving: 0 }]`,
			"Evening out the load", "2 copies still to move",
		},
		{
			"moves wait", `s.rebalance.moves_left = 2; s.rebalance.waits_for = ['n4']`,
			"Moves wait for n4", "2 copies still to move",
		},
		{
			"undone join", `undo('join', 900); run('drain', 'n3', 2, 1); const [join, drain] = s.operations
				Object.assign(drain, { id: 2, started: join.ended })`,
			"The join of n3 was undone", "1 copy still to move back",
		},
		{"no operations", `s.operations = null`, "Moves are not known", "have not reported"},
		{"no moves", `more('n4'); down('n2', 4e4); s.rebalance = null`, "n2 is down. Every key still answers",
			"not known"},
		{"old state", `s.at -= 9000`, "Connecting", "as of"},
		{"levelling", `s.rebalance.moves_left = 1`, "Evening out the load", "1 copy still to move."},
	} {
		var told struct{ Title, Text string }
		p.Eval(fmt.Sprintf(`import('/dashboard/story.js').then(({ story }) => {
			const now = %d, node = name => ({ node: name, state: 'up', copies: 4, report: { state_since: new Date(now - 6e6) } })
			const s = { at: now, table: { size: 4, replicas: 3, nodes: ['n1', 'n2', 'n3'], held: [4, 4, 4], copies: Array(4).fill([0, 1, 2]) }, operations: [],
				cluster: { health: 'healthy', partitions: {}, settings: { out_after_ms: 30000, min_in_sync: 2 } },
				members: { nodes: ['n1', 'n2', 'n3'].map(node) }, rebalance: { settings: {}, moves_left: 0 } }
			let silent = false
			s.hour = []
			const undo = (kind, ago) => s.operations.push({ kind, node: 'n3', state: 'canceled',
				ended: new Date(now - ago).toISOString() })
			const down = (name, ago) => Object.assign(s.members.nodes.find(n => n.node === name), { state: 'down', label: 'down', report: { state_since: new Date(now - ago) } })
			const more = name => { s.table.nodes.push(name); s.members.nodes.push(node(name)) }
			const run = (kind, node, copies_total, copies_left) => s.operations.push({ kind, node, copies_total, state: 'running', progress: { copies_left } })
			%s
			return story(s, silent ? now + 20000 : now, silent)
		})`, at, test.change), &told)
		require.Equal(t, test.title, told.Title, test.name)
		require.Contains(t, told.Text, test.text, test.name)
	}
}

// TestPageAsksForTheTokenFirst opens a locked page on a phone.
func TestPageAsksForTheTokenFirst(t *testing.T) {
	slowtest.Mark(t)
	h, p := start(t), browser.Open(t)
	p.Resize(390, 844)
	p.Navigate("http://" + h.address)
	p.UntilText("#panel", "n3")
	var bottom float64
	p.Eval(`import('/dashboard/feed.js').then(({ state }) => { state.locked = 'a token is needed' })`, nil)
	p.Until(`document.querySelector('#token')`)
	p.Eval(`document.querySelector('#token').getBoundingClientRect().bottom`, &bottom)
	require.Less(t, bottom, 844.0)
	var lookup bool
	p.Eval(`document.querySelector('#key').checkVisibility()`, &lookup)
	require.False(t, lookup, "no field shows a token that is typed into it")
}

// TestOnlyKringDevTakesOrders checks that other clusters have neither the routes nor the buttons.
func TestOnlyKringDevTakesOrders(t *testing.T) {
	slowtest.Mark(t)
	h, p := start(t), browser.Open(t)
	require.Equal(t, 404, h.do("POST", "/v1/dev/nodes", nil).StatusCode)
	require.Equal(t, 404, h.do("GET", "/v1/dev", nil).StatusCode)
	p.Navigate("http://" + h.address)
	p.UntilText("#plot", "Latency, p99")
	p.UntilText("#panel", "n3")
	require.NotContains(t, p.Text("main"), "Kill")
	require.NotContains(t, p.Text("main"), "traffic")
	require.Empty(t, p.Faults())
}
