package web

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/browser"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring/access"
	"github.com/kringdb/kring/ring/client"
)

// TestPageHidesTheAddressesOfEarlierSignIns uses one tab with several tokens. The first that opens a key of shop/ann/
// leaves its name in the tab's history.
func TestPageHidesTheAddressesOfEarlierSignIns(t *testing.T) {
	slowtest.Mark(t)
	h, p := start(t), browser.Open(t)
	h.twin.put("shop/ann/cart", "apples", client.Attributes{})
	h.twin.put("hr/bob", "salary", client.Attributes{})
	secrets, tokens := map[string]string{}, []*kringv1.Token{}
	for _, name := range []string{"hr", "shop"} {
		secret, hash, err := access.NewSecret()
		require.NoError(t, err)
		secrets[name] = secret
		tokens = append(tokens, &kringv1.Token{Name: name, Hash: hash, Write: [][]byte{[]byte(name + "/")}})
	}
	allow := func(version uint64, tokens []*kringv1.Token) {
		list := &kringv1.AccessList{Version: version, Tokens: tokens}
		h.server.core.UpdateAccessList(&kringv1.HeartbeatResponse{Access: list})
	}
	signIn := func(name string) {
		p.Focus("#token")
		p.Keys(secrets[name] + browser.Enter)
		p.UntilText("#account", name)
	}
	reloadBy := func(script string) { p.Reloads(func() { p.Eval("setTimeout(() => "+script+")", nil) }) }
	signOut := func() { reloadBy("document.querySelector('#account button').click()") }
	goTo := func(script string) {
		p.Eval(`new Promise(done => { addEventListener('hashchange', done, { once: true }); `+script+` })`, nil)
	}
	lacksAnn := func() {
		t.Helper()
		var all string
		p.Eval(`location.href + document.body.innerText +
			[...document.querySelectorAll('input')].map(i => i.value)`, &all)
		require.NotRegexp(t, `\bann\b|2Fann`, all)
	}
	const link = "#/keys?key=shop%2Fann%2Fcart"

	allow(1, tokens)
	p.Navigate("http://" + h.address + "/" + link)
	signIn("shop")
	p.UntilText("#panel", "apples")
	goTo("location.hash = '#/space?prefix=shop%2Fann%2F'")
	goTo("history.back()")
	reloadBy("location.reload()")
	p.UntilText("#panel", "apples") // a sign-in keeps its own addresses
	goTo("history.forward()")
	goTo("location.hash = '#/nodes'")
	p.UntilText("#account", "shop")
	signOut()
	signIn("hr")
	for _, view := range []string{".space", ".keys"} {
		goTo("history.back()")
		p.Until("document.querySelector('" + view + "')")
		lacksAnn()
	}
	p.UntilText("#panel", "hr/bob")

	// The token is revoked while the page is not connected, as in a hidden tab.
	signOut()
	p.Until("document.querySelector('#token')")
	goTo("location.hash = '" + link + "'")
	signIn("shop")
	p.UntilText("#panel", "apples")
	p.Eval(`(window.fetch = () => new Promise(() => {})), true`, nil) // so the page cannot learn of it
	allow(2, tokens[:1])
	p.Eval("setTimeout(() => location.reload())", nil)
	p.UntilLoaded("document.querySelector('#token')?.checkVisibility()")
	lacksAnn()
	signIn("hr")
	p.UntilText("#panel", "hr/bob")
	lacksAnn()
}
