package e2e

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/browser"
	"github.com/kringdb/kring/internal/testkit/slowtest"
)

// TestDashboardSignsInAndOut uses one tab with several tokens. None of them may see what an earlier one has read.
func TestDashboardSignsInAndOut(t *testing.T) {
	slowtest.Mark(t)
	t.Parallel()
	page := browser.Open(t)
	dev, token := startSecure(t, "--nodes", "1", "--partitions", "16")
	root := dev.with(token)
	for key, value := range map[string]string{"hr/ann": "salary", "shop/cart": "apples", "public/news": "hello"} {
		root.ok(t, "put", key, value)
	}
	create := func(name string, rights ...string) string {
		return strings.TrimSpace(root.ok(t, append([]string{"token", "create", name}, rights...)...))
	}
	enter := func(token string) {
		page.Until(`document.querySelector('#token')`)
		page.Focus("#token")
		page.Eval("document.activeElement.select()", nil)
		page.Keys(token)
	}
	signIn := func(token string) {
		enter(token)
		page.Click("Open the page")
	}
	// A click with the mouse would be checked in a page that is already gone.
	clickAndReload := func(selector string) {
		page.Until(`document.querySelector('` + selector + `')`)
		page.Reloads(func() { page.Eval(`setTimeout(() => document.querySelector('`+selector+`').click())`, nil) })
	}
	open := func(hash string) { page.Eval(`location.hash = '`+hash+`'`, nil) }
	lacks := func(text string) {
		var all string
		page.Eval(`location.href + document.documentElement.outerHTML`, &all)
		require.NotContains(t, all, text)
	}

	// A token that no header can carry gets an error, and a link leads to its page after the sign-in.
	page.Navigate(dev.addr + "/#/keys?key=hr%2Fann")
	hr := create("hr", "--write", "hr/")
	page.Until(`document.querySelector('#token')`)
	page.Eval(`document.querySelector('#token').value = '`+hr+`\u200b'`, nil)
	page.Click("Open the page")
	page.UntilText("#panel", "this is no token")
	page.Reloads(func() { page.Eval("setTimeout(() => location.reload())", nil) })
	page.UntilText("#panel", "this is no token")
	signIn(hr)
	page.UntilText("#panel", "salary")
	page.UntilText("#account", "hr")
	open("#/space")
	page.UntilText("#panel", "hr/ann")

	// A revoked token leaves nothing, not even a draft.
	open("#/keys?key=hr%2Fann")
	page.Click("Change")
	page.Until(`document.querySelector('#draft')`)
	page.Focus("#draft")
	page.Keys("more")
	page.Reloads(func() { root.ok(t, "token", "revoke", "hr") })
	page.UntilText("#panel", "revoked")
	signIn(create("shop", "--read", "shop/"))
	page.UntilText("#panel", "shop/cart") // the only prefix of the token
	lacks("ann")
	lacks("salary")
	open("#/space")
	page.UntilText("#panel", "Largest keys")
	lacks("hr/")

	create("anonymous", "--read", "public/", "--read", "shop/")
	clickAndReload("#account button") // signs out
	page.UntilText("#account", "Sign in")
	open("#/keys")
	page.UntilText("#panel", "public/")
	page.Click("shop/")
	page.UntilText("#panel", "shop/cart")
	page.Reloads(func() { create("anonymous", "--read", "public/") })
	page.UntilText("#panel", "public/news")
	lacks("shop/")

	// A viewer without a token follows a link that needs one.
	open("#/keys?key=hr%2Fann")
	page.UntilText("#panel", "may not read")
	page.Click("Sign in")
	enter(token)
	require.Empty(t, (&dashboard{Page: page}).Audit())
	clickAndReload(".form .main")
	page.UntilText("#panel", "salary")
	page.UntilText("#account", "Sign out")
}
