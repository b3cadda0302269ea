package web

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/browser"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// drainOfN3 is an operation in progress.
func drainOfN3() *kringv1.Operation {
	return &kringv1.Operation{
		Id: 1, Kind: kringv1.OperationKind_OPERATION_KIND_DRAIN, NodeId: "n3", CopiesTotal: 4,
		State: kringv1.OperationState_OPERATION_STATE_RUNNING, StartedUnixMillis: twinStarted,
	}
}

// TestPageNoticesADeadGateway checks that the page does not call its data live after the gateway has gone. The time
// counts in the page, so that a slow start of the browser does not matter.
func TestPageNoticesADeadGateway(t *testing.T) {
	slowtest.Mark(t)
	h, p := start(t), browser.Open(t)
	p.Navigate("http://" + h.address)
	p.UntilText("#live", "live")
	h.stop()
	p.UntilText("#live", "as of ")
	var silence float64
	p.Eval(`import('/dashboard/feed.js').then(({ STALE }) => STALE)`, &silence)
	require.LessOrEqual(t, silence, 2500.0)
}

// TestPageShowsProgressBesideForms checks that the form for a new node does not hide what is in progress.
func TestPageShowsProgressBesideForms(t *testing.T) {
	slowtest.Mark(t)
	h, p := start(t), browser.Open(t)
	h.control.operations = []*kringv1.Operation{drainOfN3()}
	p.Navigate("http://" + h.address)
	p.UntilText("#change", "n3 drains")
	p.Click("Add a node")
	p.UntilText("#panel", "Waiting for n4")
	p.UntilText("#change", "3 of 4 copies")
	require.Empty(t, p.Audit())
}

// TestPageShowsTheMoveAfterAChange starts a drain. Afterwards, a row of the list is under the pointer, which has not
// moved. The ring must show what moves, not this node.
func TestPageShowsTheMoveAfterAChange(t *testing.T) {
	slowtest.Mark(t)
	h, p := start(t), browser.Open(t)
	p.Navigate("http://" + h.address)
	p.UntilText("#panel", "n3")
	p.Click("n3")
	p.Click("Drain…")
	p.UntilText("#panel", "will move")
	p.Eval("addEventListener('pointerdown', e => { window.clicked = e }), true", nil)
	p.Click("Drain n3")
	p.UntilText("#panel", "Add a node") // the form has closed
	require.Equal(t, "false", expanded(p, "n3"))
	// The pointer leaves a row and enters one without a movement, as it does when the page changes under it.
	enter := func(distance int) (shown string) {
		p.Eval(fmt.Sprintf(`(() => {
			const row = document.querySelector('tbody tr')
			const at = { clientX: window.clicked.clientX + %d, clientY: window.clicked.clientY }
			for (const event of ['pointerleave', 'pointerenter']) row.dispatchEvent(new PointerEvent(event, at))
			return new Promise(drawn => requestAnimationFrame(() => requestAnimationFrame(() => drawn(document.querySelector('#ring').dataset.node))))
		})()`, distance), &shown)
		return shown
	}
	require.Empty(t, enter(0))
	require.Equal(t, "n1", enter(9))
}

func expanded(p *browser.Page, node string) (value string) {
	p.Eval(`[...document.querySelectorAll('.name')].find(b => b.innerText.trim() === '`+node+`').getAttribute('aria-expanded')`, &value)
	return value
}

// TestPageShowsMembers checks what the page shows of processes: since when they run, and their latency and errors.
func TestPageShowsMembers(t *testing.T) {
	slowtest.Mark(t)
	h, p := start(t), browser.Open(t)
	started := time.Now().Add(-3 * time.Hour).UnixMilli()
	n := h.twin.Info.Nodes[0]
	n.StartedUnixMillis, n.StateSinceUnixMillis = started, time.Now().Add(-time.Minute).UnixMilli()
	n.Load = &kringv1.Load{ReadsPerSecond: 10, ErrorsPerSecond: 12, P99Micros: 4200, DiskFreeBytes: 7 << 30}
	h.twin.Info.Coordinators = []*kringv1.CoordinatorInfo{
		{Id: "c1", Alive: true, Leader: true, StartedUnixMillis: started}, {Id: "c2", StartedUnixMillis: started},
	}
	h.twin.Info.Gateways = []*kringv1.GatewayInfo{{Id: "g7", HttpAddress: "127.0.0.1:1", StartedUnixMillis: started}}
	p.Navigate("http://" + h.address)
	p.UntilText("#panel", "12 errors/s")
	for _, text := range []string{"4.2 ms", "7.0 GiB", "leading coordinator, up 3 h", "not responding", "g7 gateway, up 3 h"} {
		require.Contains(t, p.Text("#panel"), text)
	}
	p.Click("n1")
	p.UntilText("#panel", "(3 h 0 min)")
	require.Empty(t, p.Audit())
}

// TestPageSaysThatItHasFailed breaks the drawing. The page must not call what remains on the screen live.
func TestPageSaysThatItHasFailed(t *testing.T) {
	slowtest.Mark(t)
	h, p := start(t), browser.Open(t)
	p.Navigate("http://" + h.address)
	p.UntilText("#live", "live")
	p.Eval(`import('/dashboard/feed.js').then(({ state }) => { state.events = [null] })`, nil)
	p.UntilText("#failure", "may show old data")
	require.NotContains(t, p.Text(".top"), "live")
	p.Navigate("about:blank")
	require.NotEmpty(t, p.ScriptErrors())
}
