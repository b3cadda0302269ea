package web

import (
	"fmt"
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/browser"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	"github.com/kringdb/kring/ring/client"
)

// keysPage is the Keys view of a gateway with the keys a/000 to a/119, and b/0.
type keysPage struct {
	*browser.Page
	h *harness
}

func TestPageEditsKeys(t *testing.T) {
	slowtest.Mark(t)
	k := keysPage{browser.Open(t), start(t)}
	k.h.twin.put("b/0", "old", client.Attributes{})
	for i := range 120 {
		k.h.twin.put(fmt.Sprintf("a/%03d", i), "old", client.Attributes{})
	}
	for _, step := range []struct {
		name, key string
		run       func(t *testing.T)
	}{
		{"gone key", "a/001", k.testGoneKey},
		{"slow writes", "a/002", k.testSlowWrites},
		{"linked key", "a/119", k.testLinkedKey},
		{"short answers", "a/003", k.testShortAnswers},
		{"outage", "a/004", k.testOutage},
		{"return after a sign-out", "a/005", k.testReturnAfterSignOut},
	} {
		k.Navigate("about:blank")
		k.Navigate("http://" + k.h.address + "/#/keys?key=" + step.key)
		k.UntilText("tr.more", "old")
		if !t.Run(step.name, step.run) {
			return
		}
	}
}

func (k keysPage) draft() (text string) {
	k.Eval(`document.querySelector('#draft').value`, &text)
	return text
}

func (k keysPage) edit(typed string) {
	k.Click("Change")
	k.Until("document.activeElement.id === 'draft'")
	k.Eval("document.activeElement.select()", nil)
	k.Keys(typed)
}

// holdWrites delays the page's writes until it calls release.
func (k keysPage) holdWrites() {
	changeAnswers(k.Page, `async (path, options, real) => {
		if (path === 'v1/batch') await new Promise(resolve => { window.release = resolve })
		return real(path, options)
	}`)
}

func (k keysPage) release() {
	k.Until("window.release")
	k.Eval("window.release(), delete window.release", nil)
}

func (k keysPage) testGoneKey(t *testing.T) {
	k.holdWrites()
	k.edit("mine")
	k.Click("Save")
	require.Equal(t, 204, k.h.do(http.MethodDelete, "/v1/kv/a/001", nil).StatusCode)
	k.release()
	k.UntilText("tr.more", "Nothing was saved: the key no longer exists.")
	require.NotContains(t, k.Text("tr.more"), "version")
	require.Equal(t, "mine", k.draft())
	require.Empty(t, k.Audit())
	k.Click("Create it again")
	k.release()
	k.UntilText("tr.more pre", "mine")
	require.Equal(t, "mine", string(k.h.do(http.MethodGet, "/v1/kv/a/001", nil).body))
}

func (k keysPage) testSlowWrites(t *testing.T) {
	k.holdWrites()
	k.edit("saved")
	k.Click("Save")
	k.Until("document.querySelector('#draft').readOnly")
	k.Focus("#draft")
	k.Keys("1 lost")
	require.Equal(t, "saved", k.draft())
	k.release()
	k.UntilText("tr.more pre", "saved")

	// The error of a write outlasts the closing of its key.
	k.Click("Delete…")
	k.Click("Delete")
	k.Until("document.querySelector('#cancel').disabled")
	k.Click("a/002")
	k.h.twin.put("a/002", "newer", client.Attributes{})
	k.release()
	k.Click("Continue with a/002")
	k.UntilText("tr.more", "Nothing was deleted")
	k.Click("Delete anyway")
	k.release()
	k.Until("!document.querySelector('.keys').innerText.includes('a/002')")
}

// testLinkedKey has opened a key beyond the first rows of its folder.
func (k keysPage) testLinkedKey(t *testing.T) {
	require.Contains(t, k.Text("#panel"), "a/000")
	k.Click("Delete…")
	k.Click("Delete")
	k.Until("!document.querySelector('.keys').innerText.includes('a/119')")
	require.Contains(t, k.Text("#panel"), "a/000")
	k.Eval("location.hash = '#/keys?key=b/none'", nil)
	k.UntilText("#panel", "The key b/none does not exist.")
	require.Contains(t, k.Text("#panel"), "b/0")
}

// testShortAnswers gets few rows in each answer, as for long keys.
func (k keysPage) testShortAnswers(*testing.T) {
	changeAnswers(k.Page, `(path, options, real) =>
		real(path.replace(/limit=(\d+)/, (_, n) => 'limit=' + Math.min(n, 20)), options)`)
	k.Click("Show more than 50 keys")
	k.Click("Show more than 100 keys")
	k.UntilText("#panel", "a/118")
}

func (k keysPage) testOutage(t *testing.T) {
	k.edit("mine")
	changeAnswers(k.Page, `async (path, options, real) => {
		if (path.startsWith('v1/cluster')) return real(path, options)
		const { state } = await import('/dashboard/feed.js')
		state.members.nodes.forEach(n => { n.label = 'down' })
		state.cluster.problems = [{ partition: 0, kind: 'offline' }]
		const detail = 'transport: Error while dialing'
		return path === 'v1/batch' ? Response.json({ error: detail, code: 'unavailable', outcome: 'none' })
			: Response.json({ detail, code: 'deadline' }, { status: 503 })
	}`)
	const down = "n1, n2 and n3 are down. Start them"
	k.Click("Save")
	k.UntilText(".edit", down)
	k.Click("Reload")
	k.UntilText(".keys > .error", down)
	require.Equal(t, "mine", k.draft())
	k.Click("Space")
	k.UntilText(".space", down)
	k.Click("Keys")
	k.Click("Cancel")
}

// testReturnAfterSignOut brings back the page from the browser's cache, after a later page has changed the token.
func (k keysPage) testReturnAfterSignOut(t *testing.T) {
	const returns = "dispatchEvent(new PageTransitionEvent('pageshow', { persisted: true }))"
	k.Eval(returns, nil)
	require.Contains(t, k.Text("tr.more"), "old")
	k.Reloads(func() { k.Eval("setTimeout(() => { sessionStorage.kringToken = 'other'; "+returns+" })", nil) })
	require.Empty(t, k.Text("tr.more"))
}
