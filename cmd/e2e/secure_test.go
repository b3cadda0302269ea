package e2e

import (
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/testkit/browser"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client"
)

var exported = regexp.MustCompile(`(KRING_[A-Z]+)=(\S+)`)

// startSecure runs kring dev --secure, and returns the administrator's token. Commands use HTTPS, as the printed line
// says.
func startSecure(t *testing.T, flags ...string) (d *devRun, token string) {
	t.Helper()
	data := filepath.Join(t.TempDir(), "data")
	d = startDev(t, append([]string{"--secure", "--data", data}, flags...)...)
	text, err := os.ReadFile(filepath.Join(data, "token"))
	require.NoError(t, err)
	for _, set := range exported.FindAllStringSubmatch(d.text.String(), -1) {
		if set[1] != "KRING_TOKEN" {
			d.env = append(d.env, set[0])
		}
	}
	return d, strings.TrimSpace(string(text))
}

// with returns the same cluster for somebody with another token.
func (d *devRun) with(token string) *devRun {
	return &devRun{env: append(append([]string{}, d.env...), "KRING_TOKEN="+token)}
}

func TestSecureDev(t *testing.T) {
	slowtest.Mark(t)
	d, token := startSecure(t)
	_, code := d.kring(t, nil, "put", "shop/1", "a")
	require.Equal(t, exit.Failed, code, "without a token")
	root := d.with(token)
	_, code = root.kring(t, nil, "put", "shop/1", "a")
	require.Equal(t, exit.OK, code)

	created, code := root.kring(t, nil, "token", "create", "shop", "--write", "shop/")
	require.Equal(t, exit.OK, code)
	shop := d.with(strings.TrimSpace(created))
	value, code := shop.kring(t, nil, "get", "shop/1")
	require.Equal(t, "a", value)
	require.Equal(t, exit.OK, code)
	_, code = shop.kring(t, nil, "put", "other", "a")
	require.Equal(t, exit.Failed, code, "outside of its prefix")
	_, code = shop.kring(t, nil, "drain", "n1", "--dry-run")
	require.Equal(t, exit.Failed, code, "not an administrator")

	watched, _ := shop.kring(t, nil, "watch", "shop/", "--initial", "-n", "1")
	require.Contains(t, watched, "shop/1")
	root.ok(t, "put", "secret/1", "a")
	require.Contains(t, root.ok(t, "du"), "secret/1")
	require.Regexp(t, `(?s)^SIZE.*\n7 B +100% +1 +shop/\n7 B +100% +1 +\(total\).*Only keys that your token may read`, shop.ok(t, "du"))
	require.NotContains(t, shop.ok(t, "du", "s"), "secret")
	_, code = shop.kring(t, nil, "du", "secret/")
	require.Equal(t, exit.Failed, code, "outside of its prefix")
	testBackupRights(t, root, shop)

	testGoClient(t, d, strings.TrimSpace(created), func() { root.ok(t, "token", "revoke", "shop") })
	_, code = shop.kring(t, nil, "get", "shop/1")
	require.Equal(t, exit.Failed, code, "at once")
	status, code := root.kring(t, nil, "status", "-o", "json")
	require.Equal(t, exit.OK, code)
	var cluster api.Cluster
	require.NoError(t, json.Unmarshal([]byte(status), &cluster))
	require.NotNil(t, cluster.Identity)
	d.stop(t)
}

// testGoClient uses the Go client, which sends requests to the nodes themselves, with a token for keys below shop/.
func testGoClient(t *testing.T, d *devRun, token string, revoke func()) {
	t.Helper()
	for _, set := range exported.FindAllStringSubmatch(d.text.String(), -1) {
		t.Setenv(set[1], set[2])
	}
	t.Setenv("KRING_TOKEN", token)
	c, err := client.Open(t.Context(), client.FromEnvironment())
	require.NoError(t, err)
	defer func() { require.NoError(t, c.Close()) }()
	forbidden := func(err error) { require.Equal(t, kverr.Forbidden, kverr.CodeOf(err), "%v", err) }
	list := func(r client.Range) (keys int, err error) {
		for _, err = range c.Scan(t.Context(), r) {
			if err != nil {
				return keys, err
			}
			keys++
		}
		return keys, nil
	}
	value, err := c.Get(t.Context(), []byte("shop/1"))
	require.NoError(t, err)
	require.Equal(t, "a", string(value.Value))
	_, err = c.Get(t.Context(), []byte("other"))
	forbidden(err)
	keys, err := list(client.Range{Prefix: []byte("shop/1")})
	require.NoError(t, err)
	require.Equal(t, 1, keys)
	_, err = list(client.Range{Prefix: []byte("sh")})
	forbidden(err)
	_, err = c.Atomic(t.Context(), []client.Op{{Key: []byte("shop/{1}"), Value: []byte("a")}, {Key: []byte("other/{1}"), Value: []byte("a")}})
	forbidden(err)
	_, err = c.Get(t.Context(), []byte("shop/{1}"))
	require.ErrorIs(t, err, client.ErrNotFound, "nothing was applied")

	ctx, cancel := context.WithTimeout(t.Context(), healthyWithin)
	defer cancel()
	ends := func(prefix string, o client.WatchOptions, synced func(client.Position)) (err error) {
		var change client.Change
		for change, err = range c.Watch(ctx, client.Range{Prefix: []byte(prefix)}, o) {
			if change.Kind == client.ChangeSynced {
				synced(change.Position)
			}
		}
		return err
	}
	err = ends("shop/", client.WatchOptions{Initial: true}, func(at client.Position) {
		for _, o := range []client.WatchOptions{{}, {Since: at}} {
			forbidden(ends("sh", o, func(client.Position) { t.Error("a watch beyond the token's prefix has begun") }))
		}
		revoke()
	})
	require.Equal(t, kverr.Unauthenticated, kverr.CodeOf(err), "%v", err)
}

// TestDashboardAsksForToken enters a wrong token in the page, then the right one, and adds a node.
func TestDashboardAsksForToken(t *testing.T) {
	slowtest.Mark(t)
	t.Parallel()
	page := browser.Open(t)
	d, token := startSecure(t)
	run := (&dashboard{Page: page, dev: d}).addNode(t)
	page.Navigate(d.addr)
	page.UntilText("#story", "needs a token")
	enter := func(token string) {
		page.Focus("#token")
		page.Eval("document.activeElement.select()", nil)
		page.Keys(token)
		page.Click("Open the page")
	}
	enter("kring_wrong")
	page.UntilText("#panel", "this is no token")
	require.Empty(t, page.Audit())
	enter(token)
	page.UntilText("#status", "healthy")
	page.Faults() // the browser reports each refusal
	page.Navigate(d.addr)
	page.UntilText("#status", "healthy")
	require.Empty(t, page.Faults(), "the tab remembers the token")

	run(joinCommand(page))
	page.UntilText("#panel", "n4 has joined")
	page.Click("Add a node")
	page.UntilText("#panel", "n5 was added")
}
