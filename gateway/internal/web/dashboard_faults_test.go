package web

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/internal/testkit/browser"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client"
)

// These tests run the forms and cards of the page through four faults.
const (
	lostAnswer         = "lost answer"            // the gateway has done all, and its answer breaks off
	callTimeout        = "timeout"                // the request never arrives
	gatewayRestart     = "restart of the gateway" // it has done all, and ends before it answers
	coordinatorRestart = "restart of the coordinator"
)

var pageFaults = []string{lostAnswer, callTimeout, gatewayRestart, coordinatorRestart}

// flakyControl is a coordinator that starts one operation for each token. A dry run shows that one has started.
type flakyControl struct {
	*fixedControl
	tokens       map[string]bool // guarded by mu
	changes      atomic.Int64    // how many have been made
	isDown, late atomic.Bool     // late: only the calls for moves and operations fail
	endsAtChange atomic.Bool     // it goes down when it has made the next change
}

var errNoCoordinator = kverr.New(kverr.Unavailable, "rpc error: connection refused")

// changed counts a change if it is new, and returns the error of its call.
func (c *flakyControl) changed(isNew bool) error {
	if isNew {
		c.changes.Add(1)
	}
	if c.endsAtChange.Swap(false) {
		c.isDown.Store(true)
		return kverr.New(kverr.OutcomeUnknown, "rpc error: EOF")
	}
	return nil
}

func (c *flakyControl) StartOperation(
	_ context.Context, req *kringv1.StartOperationRequest,
) (*kringv1.StartOperationResponse, error) {
	if c.isDown.Load() {
		return nil, errNoCoordinator
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	op := drainOfN3()
	op.Id, op.Kind, op.Weight = uint64(100+len(c.tokens)), req.GetOperation().GetKind(), req.GetOperation().GetWeight()
	if req.GetDryRun() {
		plan := &kringv1.OperationPlan{Copies: uint32(48 * max(1-c.changes.Load(), 0))}
		return &kringv1.StartOperationResponse{Operation: op, Plan: plan}, nil
	}
	isNew := !c.tokens[req.GetToken()]
	if isNew {
		c.tokens[req.GetToken()], c.operations = true, []*kringv1.Operation{op}
	}
	return &kringv1.StartOperationResponse{Operation: op}, c.changed(isNew)
}

func (c *flakyControl) ChangeOperation(
	context.Context, *kringv1.ChangeOperationRequest,
) (*kringv1.ChangeOperationResponse, error) {
	return &kringv1.ChangeOperationResponse{Operation: drainOfN3()}, c.changed(true)
}

func (c *flakyControl) ListOperations(
	ctx context.Context, req *kringv1.ListOperationsRequest,
) (*kringv1.ListOperationsResponse, error) {
	if c.isDown.Load() || c.late.Load() {
		return nil, errNoCoordinator
	}
	return c.fixedControl.ListOperations(ctx, req)
}

func (c *flakyControl) GetRebalance(ctx context.Context) (*kringv1.GetRebalanceResponse, error) {
	if c.isDown.Load() || c.late.Load() {
		return nil, errNoCoordinator
	}
	return c.fixedControl.GetRebalance(ctx)
}

// flakyTwin is a cluster whose coordinator can be down.
type flakyTwin struct {
	*twin
	control *flakyControl
}

func (f flakyTwin) Cluster(ctx context.Context) (*kringv1.GetClusterResponse, error) {
	if f.control.isDown.Load() {
		return nil, errNoCoordinator
	}
	return f.twin.Cluster(ctx)
}

// flakyPage is a page of kring dev behind a proxy that injects the faults.
type flakyPage struct {
	*browser.Page
	flakyTwin
	t       *testing.T
	gateway atomic.Pointer[harness]
	nodes   atomic.Int64 // that kring dev has added

	mu     sync.Mutex
	fault  string // for the requests that target selects
	target func(*http.Request) bool
	hits   int
}

func openFlakyPage(t *testing.T) *flakyPage {
	control := &flakyControl{fixedControl: newFixedControl(), tokens: map[string]bool{}}
	p := &flakyPage{flakyTwin: flakyTwin{newTwin(), control}, t: t}
	p.startGateway()
	front := httptest.NewServer(http.HandlerFunc(p.serve))
	t.Cleanup(front.Close)
	p.Page = browser.Open(t)
	p.Navigate(front.URL)
	// A call times out when the test says so. shown has all errors that the page has shown, however briefly.
	p.Eval(`(() => {
		Object.assign(window, { calls: [], shown: '' })
		AbortSignal.timeout = () => calls[calls.push(new AbortController()) - 1].signal
		new MutationObserver(() => document.querySelectorAll('.error').forEach(e => { shown += e.textContent }))
			.observe(document.body, { subtree: true, childList: true, characterData: true })
	})()`, nil)
	return p
}

func (p *flakyPage) startGateway() {
	p.gateway.Store(start(p.t, func(s *settings) {
		s.Client, s.Control, s.Dev = p.flakyTwin, p.control, http.HandlerFunc(p.serveDev)
	}))
}

func (p *flakyPage) serveDev(w http.ResponseWriter, r *http.Request) {
	answer := `{"node":"added%d"}`
	if r.Method == http.MethodPost {
		p.nodes.Add(1)
		p.control.changes.Add(1)
	} else {
		answer = `{"data":"dir","running":{"added%d":true},"traffic":{"phase":"off"}}`
	}
	_, _ = fmt.Fprintf(w, answer, p.nodes.Load()) // the page may have gone
}

func (p *flakyPage) serve(w http.ResponseWriter, r *http.Request) {
	gateway, fault := p.gateway.Load(), ""
	proxy := &httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) {
			r.SetURL(&url.URL{Scheme: "http", Host: gateway.address})
			r.Out.Header.Del("Origin")
		},
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, _ error) { w.WriteHeader(http.StatusBadGateway) },
	}
	p.mu.Lock()
	if p.target != nil && p.target(r) {
		fault = p.fault
		p.hits++
	}
	p.mu.Unlock()
	switch fault {
	case lostAnswer:
		proxy.ServeHTTP(httptest.NewRecorder(), r)
		_, _ = io.WriteString(w, "{") // the page may have gone
	case callTimeout:
		_, _ = io.Copy(io.Discard, r.Body) // until then, the server does not notice that the page gives up
		<-r.Context().Done()
	case gatewayRestart:
		proxy.ServeHTTP(httptest.NewRecorder(), r)
		gateway.stop()
		w.WriteHeader(http.StatusBadGateway)
	default:
		p.control.endsAtChange.CompareAndSwap(false, fault == coordinatorRestart)
		proxy.ServeHTTP(w, r)
	}
}

// inject lets the fault happen to the requests that target selects, until heal. It returns when the page has shown the
// text as an error, or isDone holds.
func (p *flakyPage) inject(fault string, target func(*http.Request) bool, cause func(), text, isDone string) {
	p.control.changes.Store(0)
	p.Eval("shown = ''", nil)
	p.mu.Lock()
	p.fault, p.target, p.hits = fault, target, 0
	p.mu.Unlock()
	cause()
	await.Until(p.t, "the page has sent the request", func() bool {
		p.mu.Lock()
		defer p.mu.Unlock()
		return p.hits > 0
	})
	p.Until(fmt.Sprintf("%t && calls.splice(0).forEach(call => call.abort()), shown.includes(%q) || %s",
		fault == callTimeout, text, isDone))
}

func (p *flakyPage) heal(fault string) {
	p.mu.Lock()
	p.target = nil
	p.mu.Unlock()
	p.control.endsAtChange.Store(false)
	p.control.isDown.Store(false)
	if fault == gatewayRestart {
		p.startGateway()
	}
}

// press is Click for a button that may be inert or may have gone. It does nothing once isDone holds.
func (p *flakyPage) press(name, isDone string) {
	p.Until(fmt.Sprintf(`(button => %s || button && (button.click(), true))(
		[...document.querySelectorAll('#panel button')].find(b => b.innerText === %q && !b.disabled))`, isDone, name))
}

func isChange(r *http.Request) bool {
	return r.Method != http.MethodGet && !r.URL.Query().Has("dry_run")
}

// submit presses a button, whose request meets the fault. It presses the button again, unless the page has found out
// by then that the form is done. The page must never deny the change.
func (p *flakyPage) submit(fault, name, isDone string) {
	const denial = "Nothing was|not changed|not repeated|refused, because|rpc error"
	p.inject(fault, isChange, func() { p.Click(name) }, "may have", isDone)
	p.heal(fault)
	p.press(name, isDone)
	p.Until(isDone + " || /" + denial + "/.test(shown)")
	var shown string
	p.Eval("shown", &shown)
	require.NotRegexp(p.t, denial, shown, "%s: %s", name, fault)
}

func TestPageStartsOneChangeDespiteFaults(t *testing.T) {
	slowtest.Mark(t)
	p := openFlakyPage(t)
	for _, fault := range pageFaults {
		for _, form := range [][3]string{
			{"Set weight…", "Set the weight of n3", "n3 gets a new weight"}, {"Remove…", "Remove n3",
				"n3 is being removed"},
		} {
			p.control.changes.Store(0)
			p.Click("n3")
			p.Click(form[0])
			p.submit(fault, form[1], "!document.querySelector('.form')")
			require.EqualValues(t, 1, p.control.changes.Load(), "%s: %s", form[1], fault)
			p.UntilText("#change", form[2])
		}

		p.Until("document.querySelector('#counts')") // the page knows the nodes of kring dev
		p.submit(fault, "Add a node", fmt.Sprintf("document.body.innerText.includes('added%d was')", p.nodes.Load()+1))
		require.EqualValues(t, 1, p.control.changes.Load(), fault)
		p.press("Dismiss", "!document.querySelector('#panel > .error')")

		p.inject(fault, isChange, func() { p.Click("Pause remove of n3") }, "may have", "false")
		p.UntilText("#change .error", "The change may have been made.")
		require.NotContains(t, p.Text("#change"), "rpc error")
		p.heal(fault)
		p.Click("Pause remove of n3")
		p.Until("!document.querySelector('#change .error')")
	}
}

func TestPageWritesOnceDespiteFaults(t *testing.T) {
	slowtest.Mark(t)
	p := openFlakyPage(t)
	const isClosed = "!document.querySelector('.edit')"
	typeInto := func(selector, text string) {
		p.Until("document.activeElement.matches('" + selector + "')")
		p.Keys(text)
	}
	p.Click("Keys")
	for i, fault := range pageFaults {
		p.Click("New key")
		typeInto("#name", fmt.Sprint("key", i))
		p.submit(fault, "Create", isClosed)
		p.Until("document.activeElement.matches('tr.open button')")
		p.Click("Change")
		typeInto("#draft", "mine")
		p.submit(fault, "Save", isClosed)
		p.UntilText("tr.more pre", "mine")
		p.Click("Set TTL…")
		typeInto("#ttl", "1h")
		p.submit(fault, "Set TTL", isClosed)
		p.UntilText("tr.more", fmt.Sprint("version ", 4*i+3))
		p.Click("Delete…")
		p.submit(fault, "Delete", isClosed)
		p.Mu.Lock()
		writes := p.version
		p.Mu.Unlock()
		require.EqualValues(t, 4*(i+1), writes, fault)
	}

	// After a lost answer, the viewer continues to type. Then another client is faster.
	p.put("text", "", client.Attributes{})
	p.Eval("location.hash = '#/keys?key=text'", nil)
	p.Until("document.activeElement.matches('tr.open button') && document.activeElement.innerText === 'text'")
	saveTwice := func(between func()) {
		p.Click("Change")
		typeInto("#draft", "1")
		p.inject(lostAnswer, isChange, func() { p.Click("Save") }, "may have", "false")
		p.heal(lostAnswer)
		between()
		p.Focus("#draft")
		p.Keys("2")
		p.Click("Save")
	}
	saveTwice(func() {})
	p.UntilText("tr.more pre", "12")
	saveTwice(func() { p.put("text", "other", client.Attributes{}) })
	p.UntilText(".edit", "Your earlier request may have made that change.")
	require.Equal(t, "other", string(p.gateway.Load().do(http.MethodGet, "/v1/kv/text", nil).body))
}

func TestPageMarksOldCardsAfterFaults(t *testing.T) {
	slowtest.Mark(t)
	p := openFlakyPage(t)
	p.control.mu.Lock()
	p.control.operations = []*kringv1.Operation{drainOfN3()}
	p.control.mu.Unlock()
	isCurrent := func() {
		p.UntilText("#story", "n3 hands its copies")
		p.Until("!document.body.innerText.includes('as of')")
	}
	p.Click("Activity")
	for headline, fault := range map[string]*atomic.Bool{
		"Moves are not known": &p.control.late, "No coordinator answers": &p.control.isDown,
	} {
		isCurrent()
		fault.Store(true)
		p.UntilText("#story", headline)
		for _, card := range []string{"#change", "#panel .operations"} {
			p.Until(`/n3 drains\s+as of [\d:]+\s+Pause\s+Undo/.test(document.querySelector('` + card + `').innerText)`)
			require.NotContains(t, p.Text(card), "/s", "no rate is known")
		}
		fault.Store(false)
	}

	// The gateway restarts, and forgets the last hour.
	isCurrent()
	p.Eval(`import('/dashboard/feed.js').then(({ state }) => {
		state.hour.unshift({ at: state.at - 6e5, requests: 9, errors: 77, p99: 9, moving: 0 })
	})`, nil)
	p.gateway.Load().stop()
	p.UntilText("#live", "as of")
	p.startGateway()
	isCurrent()
	p.UntilText(".hour", "A part of this time was not measured")
	require.Contains(t, p.Text(".hour"), "up to 77/s")

	// Cards that ask for their own figures.
	p.put("listed", "", client.Attributes{})
	for _, fault := range []string{lostAnswer, callTimeout, gatewayRestart} {
		for _, card := range []struct{ view, path, known, button, mark string }{
			{"Keys", "/v1/kv", "listed", "Reload", "The keys below may be old."},
			{"Space", "/v1/usage", "ago, at", "Measure", "answer"},
		} {
			p.Click(card.view)
			p.UntilText("#panel", card.known)
			isRead := func(r *http.Request) bool { return r.URL.Path == card.path }
			p.inject(fault, isRead, func() { p.press(card.button, "false") }, card.mark, "false")
			require.NotContains(t, p.Text("#panel"), "Largest keys")
			p.heal(fault)
			p.press(card.button, "false")
			p.Until("!document.querySelector('#panel').innerText.includes('" + card.mark + "')")
		}
	}
}

// TestPageTellsOfOtherGateways has one gateway that has restarted, and one that is silent.
func TestPageTellsOfOtherGateways(t *testing.T) {
	slowtest.Mark(t)
	h, p := start(t), browser.Open(t)
	h.twin.Info.Gateways = []*kringv1.GatewayInfo{
		{Id: "g2", StartedUnixMillis: time.Now().UnixMilli()}, {Id: "g3", LastHeartbeatMillisAgo: 30_000},
	}
	p.Navigate("http://" + h.address)
	p.UntilText("#change", "no errors (not known for g3)")
	p.UntilText(".events", "gateway g2 started")
	require.Contains(t, p.Text(".events li"), "started", "it is the newest event")
}
