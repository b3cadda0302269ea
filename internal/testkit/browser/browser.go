// Package browser opens pages in a real Chromium, for tests. A page records all errors, policy violations and requests
// to other hosts.
package browser

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/kringdb/kring/internal/testkit/await"
)

// waitTimeout bounds each wait. Only a failing test waits that long.
const waitTimeout = 2 * time.Minute

// chromiumCommands lists the names of the Chromium command in different distributions.
var chromiumCommands = []string{"chromium", "chromium-browser", "google-chrome", "google-chrome-stable"}

// Page is a tab of a Chromium process that ends with the test.
type Page struct {
	t      testing.TB
	ctx    context.Context
	faults *faults
}

// Open starts a Chromium with an empty profile and opens a blank page. If no Chromium is installed, the test is
// skipped. It fails instead if KRING_TEST_BROWSER is "required". If a script of the page throws an error, the test fails at its end.
func Open(t testing.TB) *Page {
	t.Helper()
	i := slices.IndexFunc(chromiumCommands, func(name string) bool { _, err := exec.LookPath(name); return err == nil })
	if i < 0 {
		const missing = "no Chromium in PATH: install it to run the tests of the dashboard (Debian: apt-get install chromium)"
		if os.Getenv("KRING_TEST_BROWSER") == "required" {
			t.Fatal(missing)
		}
		t.Skip(missing)
	}
	flags := []chromedp.ExecAllocatorOption{chromedp.ExecPath(chromiumCommands[i]), chromedp.StartTimeout(waitTimeout)}
	for _, flag := range []string{
		"headless", "disable-gpu", "disable-quic", "no-first-run", "disable-background-networking", "disable-component-update", "disable-sync",
	} {
		flags = append(flags, chromedp.Flag(flag, true))
	}
	// Despite these flags, Chromium looks up the hosts of its vendor.
	flags = append(flags, chromedp.Flag("host-resolver-rules", "MAP * ~NOTFOUND, EXCLUDE localhost, EXCLUDE 127.*"))
	ctx, end := chromedp.NewExecAllocator(context.Background(), flags...) // new profile; no sandbox as root
	t.Cleanup(end)
	p := &Page{t: t, faults: &faults{}}
	ctx, closePage := chromedp.NewContext(ctx, chromedp.WithListener(p.faults.recordEvent))
	t.Cleanup(closePage)
	t.Cleanup(func() {
		for _, thrown := range p.ScriptErrors() {
			t.Errorf("a script of the page has failed: %s", thrown)
		}
	})
	p.ctx = ctx
	// ctx has no timeout, because the timeout would apply to the browser's whole lifetime.
	if err := chromedp.Do(ctx, chromedp.EmulateViewport(1440, 900)); err != nil {
		t.Fatalf("Chromium does not start: %v", err)
	}
	return p
}

// run executes an action. The test fails if Chromium returns an error or takes longer than waitTimeout.
func run[T any](p *Page, what string, action chromedp.Action[T]) T {
	p.t.Helper()
	ctx, cancel := context.WithTimeout(p.ctx, waitTimeout)
	defer cancel()
	result, err := chromedp.Run(ctx, action)
	if err != nil {
		p.t.Fatalf("%s: %v", what, err)
	}
	return result
}

// call sends one command of the DevTools protocol.
func call[P, R any](p *Page, command cdp.Command[P, R], params P) R {
	p.t.Helper()
	return run(p, command.Method, func(ctx context.Context, t *chromedp.Target) (R, error) { return cdp.Call(ctx, t, command, params) })
}

// Navigate opens an address. From then on, requests to other hosts are faults.
func (p *Page) Navigate(address string) {
	p.t.Helper()
	p.faults.allow(address)
	run(p, "open "+address, chromedp.Navigate(address))
}

// Reloads calls cause, and waits until the page has loaded again.
func (p *Page) Reloads(cause func()) {
	p.t.Helper()
	p.Eval("window.loadedBefore = true", nil)
	cause()
	p.UntilLoaded("!window.loadedBefore")
}

// UntilLoaded is Until for a page that may load again meanwhile.
func (p *Page) UntilLoaded(expression string) {
	p.t.Helper()
	await.Until(p.t, "a page has loaded with "+expression, func() bool {
		// The evaluation fails while one document replaces the other.
		script := "document.readyState === 'complete' && Boolean(" + expression + ")"
		loaded, err := chromedp.Run(p.ctx, chromedp.Evaluate[bool](script))
		return err == nil && loaded
	})
}

// Eval evaluates a JavaScript expression in the page and awaits a promise. It decodes the JSON value into result,
// unless result is nil.
func (p *Page) Eval(expression string, result any) {
	p.t.Helper()
	text := run(p, expression, chromedp.Evaluate[string]("(async () => JSON.stringify(await ("+expression+")) ?? 'null')()", chromedp.EvalAwaitPromise))
	if result == nil {
		return
	}
	if err := json.Unmarshal([]byte(text), result); err != nil {
		p.t.Fatalf("%s is %s: %v", expression, text, err)
	}
}

// Until waits until a JavaScript expression is true and returns the elapsed time. If it stays false, the test fails
// with the page's text.
func (p *Page) Until(expression string) time.Duration {
	p.t.Helper()
	began, so := time.Now(), false
	p.Eval(fmt.Sprintf(`new Promise(done => {
		const end = performance.now() + %d, look = () => ((%s) ? done(true) : performance.now() > end ? done(false) : setTimeout(look, 20))
		look()
	})`, (waitTimeout/2).Milliseconds(), expression), &so)
	if !so {
		p.t.Fatalf("not in time: %s\nFaults: %q\nThe page:\n%s", expression, p.Faults(), p.Text("body"))
	}
	return time.Since(began)
}

// UntilText waits until the element shows the text.
func (p *Page) UntilText(selector, text string) time.Duration {
	p.t.Helper()
	return p.Until(fmt.Sprintf("document.querySelector(%s)?.innerText.includes(%s)", quote(selector), quote(text)))
}

// Text returns the visible text of an element, or "" if the element is missing.
func (p *Page) Text(selector string) (text string) {
	p.t.Helper()
	p.Eval(fmt.Sprintf("document.querySelector(%s)?.innerText ?? ''", quote(selector)), &text)
	return text
}

// Click clicks the button or link with that name with the mouse. It waits until the element exists, is enabled and has
// stopped moving. If another element is in the way when the mouse arrives, that one does not receive the click, and Click
// tries again.
func (p *Page) Click(name string) {
	p.t.Helper()
	element := fmt.Sprintf(
		`[...document.querySelectorAll('button, a')].find(e => (e.ariaLabel || e.innerText).trim() === %s && !e.disabled && !e.closest('[inert]'))`,
		quote(name))
	for clicked := false; !clicked; {
		p.Until(element)
		var at *struct{ X, Y float64 } // nil: the element has gone, or moves
		p.Eval(fmt.Sprintf(clickTargetScript, element), &at)
		if at == nil {
			continue
		}
		run(p, "click "+name, chromedp.MouseClickXY(at.X, at.Y))
		p.Eval("window.aimed?.hit() ?? true", &clicked) // without aimed, the click has opened another page
	}
}

// clickTargetScript returns the middle of an element, or null if the element moves between two frames. Until aimed.hit is called, only that
// element receives events of the mouse's buttons.
const clickTargetScript = `(async () => {
	const find = () => %s, drawn = () => new Promise(requestAnimationFrame)
	const middle = e => { const b = e.getBoundingClientRect(); return { X: b.x + b.width / 2, Y: b.y + b.height / 2 } }
	const element = find()
	if (!element) return null
	element.scrollIntoView({ block: 'nearest' })
	const before = middle(element)
	await drawn()
	await drawn()
	const at = middle(element)
	if (find() !== element || at.X !== before.X || at.Y !== before.Y) return null
	const kinds = ['pointerdown', 'mousedown', 'pointerup', 'mouseup', 'click']
	let clicked = false
	const check = event => {
		if (!element.contains(event.target)) { event.preventDefault(); event.stopImmediatePropagation() }
		else if (event.type === 'click') clicked = true
	}
	for (const kind of kinds) addEventListener(kind, check, { capture: true })
	window.aimed = { hit: () => { for (const kind of kinds) removeEventListener(kind, check, { capture: true }); return clicked } }
	return at
})()`

// Focus gives an element the keyboard, once it exists.
func (p *Page) Focus(selector string) {
	p.t.Helper()
	p.Until(fmt.Sprintf("(e => { e?.focus(); return e && document.activeElement === e })(document.querySelector(%s))", quote(selector)))
}

// Keys types text, or keys such as Escape, into the focused element. If the page prevents a key's default action, it
// receives no character, as with a real keyboard. chromedp.KeyEvent would always send the character.
func (p *Page) Keys(keys string) {
	p.t.Helper()
	for _, key := range keys {
		var down *input.DispatchKeyEventParams
		for _, event := range kb.Encode(key) {
			switch event.Type {
			case kb.KeyDown:
				down = event
				continue
			case kb.KeyChar:
				down.Text, down.UnmodifiedText = event.Text, event.UnmodifiedText
				continue
			}
			call(p, input.DispatchKeyEvent, *down)
			call(p, input.DispatchKeyEvent, *event)
		}
	}
}

// Escape, Tab, Enter and Right are keys for Keys.
const (
	Escape = kb.Escape
	Tab    = kb.Tab
	Enter  = kb.Enter
	Right  = kb.ArrowRight
)

// Dark switches between the dark and the light theme of the system.
func (p *Page) Dark(dark bool) {
	p.t.Helper()
	theme := "light"
	if dark {
		theme = "dark"
	}
	call(p, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{
		Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: theme}},
	})
}

// Resize changes the size of the window and returns once the page is drawn again.
func (p *Page) Resize(width, height int64) {
	p.t.Helper()
	run(p, "resize", chromedp.EmulateViewport(width, height))
	p.Eval("new Promise(drawn => requestAnimationFrame(() => requestAnimationFrame(() => requestAnimationFrame(() => drawn(true)))))", nil)
}

// Screenshot writes a PNG of the window.
func (p *Page) Screenshot(path string) {
	p.t.Helper()
	if err := os.WriteFile(path, run(p, "picture", chromedp.CaptureScreenshot()), 0o600); err != nil {
		p.t.Fatal(err)
	}
}

// Faults returns the faults of the page since the last call.
func (p *Page) Faults() []string { return p.faults.drain() }

// ScriptErrors returns the errors that scripts have thrown since the last call. Those no longer fail the test.
func (p *Page) ScriptErrors() []string { return p.faults.drainScriptErrors() }

func quote(text string) string {
	data, err := json.Marshal(text)
	if err != nil { // strings always encode
		panic(err)
	}
	return strings.ReplaceAll(string(data), "\u2028", `\u2028`)
}
