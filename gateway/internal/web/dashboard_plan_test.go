package web

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/browser"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// planningControl answers dry runs with a plan that the test sets, and records the operations that are started.
type planningControl struct {
	*fixedControl
	plan    atomic.Pointer[kringv1.OperationPlan]
	started atomic.Pointer[kringv1.Operation]
}

func (c *planningControl) StartOperation(
	_ context.Context, req *kringv1.StartOperationRequest,
) (*kringv1.StartOperationResponse, error) {
	if !req.GetDryRun() {
		c.started.Store(req.GetOperation())
		c.mu.Lock()
		defer c.mu.Unlock()
		c.operations = []*kringv1.Operation{drainOfN3()}
	}
	return &kringv1.StartOperationResponse{Operation: drainOfN3(), Plan: c.plan.Load()}, nil
}

func (c *planningControl) setPlan(copies uint32, obstacle string, warnings ...string) {
	c.plan.Store(&kringv1.OperationPlan{
		Copies: copies, Nodes: []*kringv1.NodeBalance{{NodeId: "n2"}}, Notes: []string{"a <b>note</b>"},
		Verdict: &kringv1.Verdict{Obstacle: obstacle, Warnings: warnings},
	})
}

// changeAnswers makes the page's own requests pass through a JavaScript function of the address, the options and
// the real fetch.
func changeAnswers(p *browser.Page, function string) {
	p.Eval(`(real => {
		window.fetch = (path, options) => (`+function+`)(path, options, real)
	})(fetch.bind(window))`, nil)
}

func isDisabled(p *browser.Page, selector string) (disabled bool) {
	p.Eval(`document.querySelector('`+selector+`').disabled`, &disabled)
	return disabled
}

func TestPagePreviewsChanges(t *testing.T) {
	slowtest.Mark(t)
	control := &planningControl{fixedControl: newFixedControl()}
	h, p := start(t, func(s *settings) { s.Control = control }), browser.Open(t)
	control.setPlan(48, "", "a failure of zone a would then stop half", "n2 would be busy")
	p.Resize(390, 700)
	p.Navigate("http://" + h.address)
	p.Click("n3")

	p.Click("Set weight…")
	for _, typed := range []string{"", "-5", "0", "1.5", "10001"} {
		p.UntilText("#panel", "48 copies")
		p.Focus(".form input")
		p.Eval("document.activeElement.select()", nil)
		p.Keys("\b" + typed)
		p.UntilText("#panel", "Give a whole number from 1 to 10,000.")
		require.True(t, isDisabled(p, ".form .main"), typed)
		p.Eval("document.activeElement.select()", nil)
		p.Keys("200")
	}
	p.Click("Cancel")

	p.Click("Remove…")
	p.UntilText("#panel", "Warning: a failure of zone a would then stop half")
	require.Contains(t, p.Text("#panel"), "Warning: n2 would be busy")
	require.Contains(t, p.Text("#panel"), "a <b>note</b>")
	require.Empty(t, p.Audit())

	// A change of the members renews the preview, here with a refusal.
	control.setPlan(0, "no room", "n2 would be full")
	p.Eval(`import('/dashboard/feed.js').then(({ state }) => { state.members.nodes[0].weight++ })`, nil)
	p.UntilText("#panel", "The change cannot finish: no room")
	require.Contains(t, p.Text("#panel"), "Warning: n2 would be full")
	require.True(t, isDisabled(p, ".form .main"))
	control.setPlan(48, "")
	p.UntilText("#panel", "48 copies") // so does time

	// The cluster changes at the moment of the click.
	changeAnswers(p, `async (path, options, real) => {
		const answer = await real(path, options)
		if (!path.includes('dry_run') || !window.clicked) return answer
		return Response.json({ ...await answer.json(), copies: 39 })
	}`)
	p.Eval(`addEventListener('click', () => { window.clicked = true }, { capture: true })`, nil)
	p.Click("Remove n3")
	p.UntilText("#panel", "Check the new preview")
	require.Contains(t, p.Text("#panel"), "39 copies")
	require.Nil(t, control.started.Load())

	p.Click("Remove n3")
	p.UntilText("#change", "3 of 4 copies")
	require.Equal(t, kringv1.OperationKind_OPERATION_KIND_REMOVE, control.started.Load().GetKind())
	p.Until(`(box => box.top >= 0 && box.bottom <= innerHeight)(
		document.querySelector('#change .progress').getBoundingClientRect())`)
}

// TestPageRetriesASlowDryRun checks when the page asks again after a dry run that took an hour.
func TestPageRetriesASlowDryRun(t *testing.T) {
	slowtest.Mark(t)
	h, p := start(t), browser.Open(t)
	p.Navigate("http://" + h.address)
	changeAnswers(p, `async (path, options, real) => {
		if (!path.includes('dry_run')) return real(path, options)
		const now = performance.now.bind(performance)
		performance.now = () => now() + 3600_000
		return window.answer
	}`)
	pauseAfter := func(answer string) time.Duration {
		var ms float64
		p.Eval(`import('/dashboard/plan.js').then(async ({ newPlan, begin }) => {
			window.answer = `+answer+`
			const form = newPlan('drain', { node: 'n3', weight: 100 })
			await begin(form)
			return form.due - performance.now()
		})`, &ms)
		return time.Duration(ms) * time.Millisecond
	}
	require.Greater(t, pauseAfter(`Response.json({ copies: 9 })`), time.Hour)
	require.LessOrEqual(t, pauseAfter(`Response.json({ detail: 'too late' }, { status: 503 })`), 5*time.Second)
}

func TestPageRepeatsAStartWithAnUnknownOutcome(t *testing.T) {
	slowtest.Mark(t)
	h, p := start(t), browser.Open(t)
	p.Navigate("http://" + h.address)
	changeAnswers(p, `async (path, options, real) => {
		if (options.method !== 'POST') return real(path, options)
		if (path.includes('dry_run')) return Response.json({ copies: 9, nodes: [] })
		const code = window.codes[window.keys.push(new Headers(options.headers).get('Idempotency-Key')) - 1]
		const outcome = code === 'outcome_unknown' ? 'unknown' : 'none'
		return code ? Response.json({ code, detail: code, outcome }, { status: 500 }) : Response.json({ id: 1 })
	}`)
	const unknown = "No coordinator has confirmed the request. The change may have been made."
	for codes, want := range map[string]string{
		`['outcome_unknown']`:              "2 requests, 1 key: started",
		`Array(9).fill('outcome_unknown')`: "3 requests, 1 key: " + unknown,
		`['outcome_unknown', 'deadline']`:  "2 requests, 1 key: " + unknown,
		`['conflict']`:                     "1 requests, 1 key: conflict",
	} {
		var got string
		p.Eval(`import('/dashboard/plan.js').then(async ({ newPlan, begin }) => {
			Object.assign(window, { codes: `+codes+`, keys: [] })
			const form = { ...newPlan('drain', { node: 'n3', weight: 100 }), plan: { copies: 9, nodes: [] } }
			const result = await begin(form) ? 'started' : form.failure
			return keys.length + ' requests, ' + new Set(keys).size + ' key: ' + result
		})`, &got)
		require.Equal(t, want, got)
	}
}

func TestPageForcesAnOverloadOnlyOnRequest(t *testing.T) {
	slowtest.Mark(t)
	h, p := start(t), browser.Open(t)
	p.Resize(390, 844)
	p.Navigate("http://" + h.address)
	changeAnswers(p, `async (path, options, real) => {
		if (options.method !== 'POST') return real(path, options)
		if (!path.includes('dry_run')) return Response.json({ id: 1, sent: window.sent = path })
		const overload = 'n2 would need 140% of its CPU', before = { cpu_percent: 93, disk_percent: 100 }
		return Response.json({ ...await (await real(path, options)).json(), overload,
			verdict: { finishes: true, warnings: [overload] },
			utilization: [{ node: 'n2', before, after: { cpu_percent: 140, disk_percent: 150 } }] })
	}`)
	p.Click("n3")
	p.Click("Drain…")
	p.UntilText("#panel", "Warning: n2 would need 140% of its CPU")
	require.Equal(t, "n2\t93%\t140%\t100%\t150%\t?\t?", strings.TrimSpace(p.Text(".utilization tbody")))
	require.True(t, isDisabled(p, ".form .main"))
	p.Until("document.documentElement.scrollWidth <= innerWidth")
	p.Focus(".form [type=checkbox]")
	p.Keys(" ")
	require.Empty(t, p.Audit())
	p.Click("Drain n3")
	p.Until("window.sent === 'v1/operations?force=true'")
}

func TestPageStopsOnlyAtANewWarning(t *testing.T) {
	slowtest.Mark(t)
	h, p := start(t), browser.Open(t)
	p.Navigate("http://" + h.address)
	changeAnswers(p, `async (path, options, real) => {
		if (options.method !== 'POST') return real(path, options)
		if (!path.includes('dry_run')) return Response.json({ id: 1 })
		return Response.json(window.plan)
	}`)
	for warnings, starts := range map[string]bool{
		`['west would need 91% of its CPU']`: true,
		`[]`:                                 true,
		`['east would need 90% of its CPU', 'a failure of zone a would stop it']`: false,
	} {
		var started bool
		p.Eval(`import('/dashboard/plan.js').then(({ newPlan, begin }) => {
			const nodes = [{ node: 'east' }, { node: 'west' }]
			const planWith = warnings => ({ copies: 9, nodes, verdict: { warnings } })
			window.plan = planWith(`+warnings+`)
			const form = newPlan('drain', { node: 'east', weight: 100 })
			return begin({ ...form, plan: planWith(['east would need 90% of its CPU']) })
		})`, &started)
		require.Equal(t, starts, started, warnings)
	}
}

func TestPageTellsWhyNothingMoves(t *testing.T) {
	slowtest.Mark(t)
	h, p := start(t), browser.Open(t)
	p.Navigate("http://" + h.address)
	p.UntilText("#change", "1 copy to move")
	card := func(change string) string { return drawChanged(p, change, "change", "present({})", "into.textContent") }
	waiting := card(`Object.assign(state.rebalance, { waits_for: ['n2'], guard_share: 0.06 })`)
	require.Contains(t, waiting, "waits for n2")
	require.NotContains(t, waiting, "latency")
	require.Contains(t, card(`state.rebalance.settings.paused = true`), "Moves in progress still finish.")

	// The drain that undoes a join has planned copies, which had not arrived.
	const undone = `state.rebalance.moves_left = 0
		state.operations = [{ id: 2, kind: 'drain', node: 'n3', state: 'done', ended: new Date(state.at).toISOString(),
			copies_total: 3, moved: { copies: 0, bytes: 0 } }]`
	require.Contains(t, card(undone), "nothing has moved")
	var title string
	p.Eval(`Promise.all([import('/dashboard/feed.js'), import('/dashboard/story.js')]).then(([{ state }, story]) => {
		`+undone+`
		return story.compare(state, state.at).title
	})`, &title)
	require.Equal(t, "One more node: keys that move", title)
}
