package e2e

import (
	"fmt"
	"net/url"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/gateway/api"
)

// fill replaces the text of a field.
func (d *dashboard) fill(selector, text string) {
	d.Focus(selector)
	d.Eval("document.activeElement.select()", nil)
	d.Keys(text)
}

// submit presses a button of a form, and waits until the form has closed.
func (d *dashboard) submit(name string) {
	d.Click(name)
	d.Until("!document.querySelector('.edit')")
}

// stored returns a key with its value, once the page shows its version.
func (d *dashboard) stored(t *testing.T, key string) api.Key {
	var list api.Keys
	require.NoError(t, d.rest.JSON(t.Context(), api.KeysPath, url.Values{"prefix": {key}, "values": {"true"}}, &list))
	require.Len(t, list.Keys, 1)
	k := list.Keys[0]
	d.Until(fmt.Sprintf(`document.querySelector('.keys tr.more p')?.innerText.replaceAll(',', '').match(/^version %d\b/)`, k.Version))
	k.Version, k.Bytes = 0, 0
	return k
}

// testMoreKeysAfterTyping asks for more keys while the page still shows those of the earlier prefix.
func (d *dashboard) testMoreKeysAfterTyping(t *testing.T) {
	const rows = "document.querySelectorAll('.keys tbody tr').length"
	d.Click("Reload")
	d.Until(rows + " === 50")
	d.Eval(`(() => {
		const prefix = document.querySelector('#prefix'), more = document.querySelector('.keys .foot button')
		prefix.value = 'list/'
		prefix.dispatchEvent(new Event('input', { bubbles: true }))
		more.click()
	})()`, nil)
	d.Until(rows + " !== 50")
	require.Equal(t, 60, strings.Count(d.Text(".keys tbody"), "list/"))
}

// testManageKey creates a key, changes one part after the other, and deletes it.
func (d *dashboard) testManageKey(t *testing.T) {
	const key = "own/../<i>a b?"
	d.Click("New key")
	d.fill("#name", "near/8")
	d.Click("Create")
	d.UntilText(".edit", "this key exists")
	d.fill("#name", key)
	d.fill("#new-value", "one")
	d.fill("#new-ttl", "1h")
	d.Click("Add an attribute")
	d.fill(".attribute input", "owner")
	d.fill(".attribute input + input", "ann")
	require.Empty(t, d.Audit())
	d.submit("Create")
	want := d.stored(t, key)
	require.NotNil(t, want.Expires)
	require.Equal(t, api.Key{Key: key, Value: new("one"), Meta: map[string]string{"owner": "ann"}, Expires: want.Expires}, want)

	d.Click("Change")
	d.fill("#type", "text/plain")
	d.submit("Save")
	want.ContentType = "text/plain"
	require.Equal(t, want, d.stored(t, key))

	d.Click("Set TTL…")
	d.submit("Remove TTL")
	want.Expires = nil
	require.Equal(t, want, d.stored(t, key))

	d.Click("Delete…")
	d.dev.ok(t, "put", key, "newer")
	d.Click("Delete")
	d.UntilText(".edit", "Nothing was deleted")
	require.Equal(t, "newer", *d.stored(t, key).Value)
	d.submit("Delete anyway")
	d.Until("!document.querySelector('.keys').innerText.includes('own/')")
	require.Contains(t, d.Text("#panel"), "list/00")
}

// testUnchangedParts changes the content type of a permanent key below a default TTL. Its value and an attribute are not text.
func (d *dashboard) testUnchangedParts(t *testing.T) {
	d.Eval(`fetch('v1/cluster/default-ttls?prefix=cache/&ttl=1h', { method: 'PUT' })`, nil)
	for probe := ""; !strings.Contains(probe, "ttl_seconds"); probe = d.dev.ok(t, "get", "-o", "json", "cache/probe") {
		d.dev.ok(t, "put", "cache/probe", "x") // repeated until the nodes know the rule
	}
	d.Eval(`fetch('v1/batch', { method: 'POST', body: JSON.stringify({
		key: 'cache/raw', value_base64: '_wA', content_encoding: 'br', meta_base64: { who: '6Q' }, ttl: 'none' }) }).then(a => a.text())`, nil)
	d.fill("#prefix", "cache/raw")
	d.Click("cache/raw")
	want := d.stored(t, "cache/raw")
	d.Click("Change")
	d.fill("#type", "image/png")
	d.submit("Save")
	want.ContentType = "image/png"
	require.Equal(t, want, d.stored(t, "cache/raw"))
}

// testPagesOfElements turns the pages of a list, and gives it a TTL.
func (d *dashboard) testPagesOfElements(t *testing.T) {
	value := "*50\r\n"
	for i := range 50 {
		value += fmt.Sprintf("$5\r\n<b>%02d\r\n", i)
	}
	d.dev.ok(t, "put", "--content-type", "application/vnd.kring.list", "jobs", value)
	d.fill("#prefix", "jobs")
	d.Click("jobs")
	d.UntilText(".elements", "<b>19")
	for _, step := range [][2]string{{"Next", "<b>20"}, {"Previous", "<b>00"}, {"Last", "<b>49"}} {
		d.Click(step[0])
		d.UntilText(".elements", step[1])
	}
	require.Empty(t, d.Audit())
	d.Click("Set TTL…")
	d.fill("#ttl", "2h")
	d.submit("Set TTL")
	k := d.stored(t, "jobs")
	require.NotNil(t, k.Expires)
	require.Equal(t, value, *k.Value)
}

// testNamesAndDrafts has keys whose names look alike. It opens one by its address, and leaves it with unsaved text.
func (d *dashboard) testNamesAndDrafts(t *testing.T) {
	for _, key := range []string{"mode", "mode\n", "mode ", "mode  x", "mode x", "mode\u00a0x", "mode\u0301", "mode\u200b"} {
		d.dev.ok(t, "put", key, "one")
	}
	d.fill("#prefix", "mode")
	d.UntilText("#panel", "mode x")
	d.Eval(`location.hash = '#/keys?key=mode'`, nil)
	d.UntilText(".keys tr.more", "one")
	var shown []string
	d.Eval("[...document.querySelectorAll('.keys tbody th')].map(h => h.innerText)", &shown)
	require.Equal(t, []string{
		"mode", `"mode\n"`, `"mode "`, `"mode \u{20}x"`, "mode x", `"mode\u{a0}x"`, `"mode\u{301}"`, `"mode\u{200b}"`,
	}, shown)

	const mayLeave = "dispatchEvent(new Event('beforeunload', { cancelable: true }))"
	d.Click("Change")
	d.Until(mayLeave)
	d.fill("#draft", "two")
	d.Click("mode x")
	d.Until("location.hash === '#/keys?key=mode%20x' && !document.querySelector('#draft')")
	d.fill("#prefix", "none")
	d.UntilText("#panel", "There are none.")
	d.Until("!" + mayLeave)
	require.Empty(t, d.Audit())
	d.Click("Continue with mode")
	d.submit("Save")
	require.Equal(t, "two", strings.TrimSpace(d.dev.ok(t, "get", "mode")))
	d.Until(mayLeave)
}

// testFolders clicks into folders with odd names, and back. It ends with all keys and no separator.
func (d *dashboard) testFolders(t *testing.T) {
	d.dev.ok(t, "put", "--key-base64", rest.Base64([]byte("tree/<b>#?&%/\xff/leaf")), "deep value")
	d.Click("Reload")
	open := func(selector string) {
		d.Until(fmt.Sprintf("document.querySelector(%q) !== null", selector))
		d.Eval(fmt.Sprintf("document.querySelector(%q).click()", selector), nil)
	}
	open(`.folder a[href$="tree%2F"]`)
	open(`.folder a[href$="%25%2F"]`)
	open(`.folder a[href*="prefix_base64"]`)
	open(".keys tbody button")
	d.UntilText("#panel", "deep value")
	require.Empty(t, d.Audit())
	d.Eval("history.back()", nil)
	d.Until("document.querySelector('#prefix').value === 'tree/<b>#?&%/' && document.querySelector('.folder') !== null")
	require.NotContains(t, d.Text("#panel"), "More folders may follow")
	open(".folders a")
	open(`.folder a[href$="list%2F"]`)
	d.UntilText("#panel", "More folders may follow")
	open(".folders a")
	d.UntilText("#panel", "tree/")
	require.NotContains(t, d.Text("#panel"), "list/00")
	d.fill("#separator", "\b")
	d.UntilText("#panel", "list/00")
}
