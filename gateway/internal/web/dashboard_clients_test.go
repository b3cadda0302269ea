package web

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/internal/testkit/browser"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

func TestPageShowsOnlyThePresentCluster(t *testing.T) {
	slowtest.Mark(t)
	old, present := start(t), start(t)
	old.control.events[1].Text, present.control.events[1].Text = "of the old cluster", "of the present cluster"
	table := *present.twin.Map
	table.Settings.ClusterID = "another"
	present.twin.Map, present.twin.Info.Settings.ClusterId = &table, "another"
	var behind atomic.Pointer[string]
	var streams atomic.Int64 // those of the present cluster that begin with its first event
	behind.Store(&old.address)
	front := httptest.NewServer(&httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) {
			if behind.Load() == &present.address && r.In.URL.RawQuery == "after=0" {
				streams.Add(1)
			}
			r.SetURL(&url.URL{Scheme: "http", Host: *behind.Load()})
		},
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, _ error) { w.WriteHeader(http.StatusBadGateway) },
	})
	t.Cleanup(front.Close)
	t.Cleanup(front.CloseClientConnections)
	p := browser.Open(t)
	p.Navigate(front.URL + "/#/activity")
	p.UntilText("#panel", "of the old cluster")
	behind.Store(&present.address)
	front.CloseClientConnections()
	await.Until(t, "the page is loaded again", func() bool { return streams.Load() > 0 })
	p.UntilText("#panel", "of the present cluster")
	require.NotContains(t, p.Text("#panel"), "of the old cluster")

	var rows int
	p.Eval(`import('/dashboard/dom.js').then(({ fill, h }) => {
		const list = document.createElement('ol')
		for (let i = 0; i < 5; i++) fill(list, h('li', { key: 1 }), h('li', { key: 1 }))
		return list.children.length
	})`, &rows)
	require.Equal(t, 2, rows, "rows with the same key do not pile up")
}

// drawChanged changes the state of the page, draws a part of it, and returns the result of measure. All that happens
// before the stream can replace the state.
func drawChanged(p *browser.Page, change, into, part, measure string) (result string) {
	p.Eval(fmt.Sprintf(`Promise.all(['feed', 'dom', 'changes', 'nodes']
		.map(name => import('/dashboard/' + name + '.js')))
		.then(([{ state }, { fill }, { present }, { nodes }]) => {
			%s
			const into = document.getElementById('%s')
			fill(into, %s)
			return %s
		})`, change, into, part, measure), &result)
	return result
}

func TestPageShowsWhatClientsSaw(t *testing.T) {
	slowtest.Mark(t)
	h, p := start(t), browser.Open(t)
	calm := &kringv1.ClientPeriod{MeasuredMillis: 10_000, Requests: 51_200, P99Micros: 2000}
	bad := &kringv1.ClientPeriod{MeasuredMillis: 2000, Requests: 1800, P99Micros: 32_000, Failed: 3200, Partial: true}
	drain, unmeasured := drainOfN3(), drainOfN3()
	drain.Id, drain.Clients = 2, &kringv1.ClientImpact{Periods: []*kringv1.ClientPeriod{calm, bad}}
	h.control.operations = []*kringv1.Operation{drain}
	text := func(selector string) string { return strings.Join(strings.Fields(p.Text(selector)), " ") }
	const figures = "Clients before 5,120/s, p99 2.0 ms, 0 failed during 900/s, p99 32 ms, 3,200 or more failed"
	p.Navigate("http://" + h.address)
	p.UntilText("#change", "during")
	require.Equal(t, figures+" now 5,120/s, p99 4.1 ms, no errors", text("#change .impact"))

	h.control.mu.Lock()
	ended := proto.CloneOf(drain)
	h.control.operations = []*kringv1.Operation{ended, unmeasured}
	for _, op := range h.control.operations {
		op.State, op.EndedUnixMillis = kringv1.OperationState_OPERATION_STATE_DONE, twinStarted+9000
	}
	h.control.mu.Unlock()
	p.Click("Activity")
	p.UntilText("#panel", "Clients: not known")
	require.Equal(t, figures+" after not known", text("#panel .impact"))
	require.Empty(t, p.Audit())
	require.Equal(t, "Clients: not known yet", drawChanged(p, `state.rebalance.clients = { unknown: true }`,
		"change", "present({})", "into.querySelector('.clients').textContent"))
}

func TestPageShowsWhatIsNotKnown(t *testing.T) {
	slowtest.Mark(t)
	h, p := start(t), browser.Open(t)
	h.twin.Info = nil
	p.Navigate("http://" + h.address)
	p.UntilText("#panel", "Not known: no leading coordinator answers.")
	require.Contains(t, p.Text("#panel"), "unknown")
	var text string
	p.Eval(`Promise.all(['feed', 'changes', 'nodes'].map(name => import('/dashboard/' + name + '.js')))
		.then(([{ state }, { operations }, { figures }]) => import('/dashboard/dom.js').then(({ fill }) => {
			state.operations = state.rebalance = null
			const into = document.createElement('div')
			fill(into, operations({}), figures())
			return into.textContent
		}))`, &text)
	require.Contains(t, text, "OperationsNot known.")
	require.Contains(t, text, "Moves–")
}

func TestLongTextsLeaveRoomForANodesName(t *testing.T) {
	slowtest.Mark(t)
	h, p := start(t), browser.Open(t)
	p.Navigate("http://" + h.address)
	p.UntilText("#panel", "n3")
	for _, width := range []int64{1440, 1024, 700, 360} {
		p.Resize(width, 800)
		require.Empty(t, drawChanged(p, `
			const [a, b] = state.members.nodes
			Object.assign(a, { label: 'up', note: '`+strings.Repeat("a long note ", 40)+`' })
			a.report.load = {}
			Object.assign(b, { label: 'sidelined', waiting_copies: 16000, copies: 16000 })
			Object.assign(b, { zone: 'z'.repeat(60), group: 1 })
			b.report.load = { errors_per_second: 123456 }`, "panel", "nodes({}, {})",
			`[...into.querySelectorAll('tbody .name')].filter(name => name.scrollWidth > name.clientWidth ||
				name.getBoundingClientRect().right > name.closest('th').getBoundingClientRect().right + 1)
				.map(n => n.title).join()`,
		), "at a width of %d", width)
	}
}
