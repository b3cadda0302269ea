package backup

import (
	"context"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/backup/archive"
	"github.com/kringdb/kring/cmd/internal/backup/readback"
	"github.com/kringdb/kring/gateway/api"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring/access"
)

// control is a Control in memory.
type control struct {
	settings api.Settings
	limits   api.Limits
	list     *kringv1.AccessList
	ttls     []api.DefaultTTL
	narrow   bool // the caller is no administrator
}

func newControl(names ...string) *control {
	c := &control{settings: api.Settings{Partitions: 4}, list: &kringv1.AccessList{Version: 1}}
	for _, name := range names {
		c.list.Tokens = append(c.list.Tokens, &kringv1.Token{Name: name, Hash: []byte(name), Write: [][]byte{[]byte(name)}})
	}
	return c
}

func (c *control) Settings(context.Context) (api.Settings, api.Limits, error) {
	return c.settings, c.limits, nil
}

func (c *control) SetLimits(_ context.Context, limits api.Limits) error {
	c.limits = limits
	return nil
}

func (c *control) DefaultTTLs(context.Context) ([]api.DefaultTTL, error) {
	return append([]api.DefaultTTL{}, c.ttls...), nil
}

func (c *control) SetDefaultTTL(_ context.Context, rule api.DefaultTTL) error {
	c.ttls = append(archive.WithoutPrefixesOf(c.ttls, []api.DefaultTTL{rule}), rule)
	return nil
}

func (c *control) Tokens(context.Context) (*kringv1.AccessList, error) {
	if c.narrow {
		return nil, archive.ErrNotAdmin
	}
	return c.list, nil
}

func (c *control) PutToken(_ context.Context, t *kringv1.Token) error {
	c.list.Tokens = append(c.list.Tokens, t)
	return nil
}

func TestSettingsAndTokens(t *testing.T) {
	c, to := backedUp(t)
	old, o := newControl("root", "shop", "expired"), taking()
	old.list.Tokens[2].ExpiresUnixMillis = 1
	old.list.Tokens = append(old.list.Tokens, &kringv1.Token{Name: access.Anonymous, Admin: true})
	old.settings.Replicas, old.limits, o.Control = 5, api.Limits{Transfers: 7, Paused: true}, old
	_, err := Take(t.Context(), c, to, o)
	require.NoError(t, err)

	into, now, restore := newModel("new", 2, 1), newControl("root"), restoringAll()
	now.list.Tokens[0].Hash, restore.Control = []byte("another"), now
	result, err := readback.Restore(t.Context(), into, to, restore)
	require.NoError(t, err)
	require.Equal(t, []string{"settings: --settings --no-keys restores them", "tokens: --tokens --no-keys restores them"}, result.NotRestored)

	restore.NoKeys, restore.Tokens, restore.Settings = true, true, true
	for _, restore.DryRun = range []bool{true, false, false} {
		result, err = readback.Restore(t.Context(), into, to, restore)
		require.NoError(t, err)
		require.Equal(t, []string{"shop"}, result.Tokens)
		require.Regexp(t, "--replicas: it was 5.*root: this cluster has another.*expired: it has expired.*anonymous: it would allow everybody",
			strings.Join(result.NotRestored, ";"))
		require.Len(t, now.list.Tokens, map[bool]int{true: 1, false: 2}[restore.DryRun])
		require.Equal(t, restore.DryRun, now.limits == api.Limits{})
	}
	require.Equal(t, api.Limits{Transfers: 7}, now.limits)
	require.Equal(t, "another", string(now.list.Tokens[0].Hash))
	require.Equal(t, "shop", string(now.list.Tokens[1].Hash))

	into, restore.NoKeys, now.narrow = newModel("new", 2, 1), false, true
	_, err = readback.Restore(t.Context(), into, to, restore)
	require.ErrorIs(t, err, archive.ErrNotAdmin)
	old.narrow, now.narrow = true, false
	_, err = Take(t.Context(), c, to, o)
	require.NoError(t, err)
	_, err = readback.Restore(t.Context(), into, to, restore)
	require.ErrorContains(t, err, "no administrator took it")
	require.Empty(t, into.values(), "both are refused before the first key")
}

func TestDefaultTTLsAreRestoredWithTheSettings(t *testing.T) {
	c, to := backedUp(t)
	old, o := newControl(), taking()
	old.ttls = []api.DefaultTTL{{Prefix: "logins/", TTL: "30m0s"}, {PrefixBase64: "_w", TTL: api.NoTTL}}
	o.Control = old
	_, err := Take(t.Context(), c, to, o)
	require.NoError(t, err)

	own := api.DefaultTTL{Prefix: "own/", TTL: "1h0m0s"}
	now, restore := newControl(), restoringAll()
	now.ttls, restore.Control = []api.DefaultTTL{own, {Prefix: "logins/", TTL: "1s"}}, now
	result, err := readback.Restore(t.Context(), newModel("new", 2, 1), to, restore)
	require.NoError(t, err)
	require.Contains(t, result.NotRestored[0], "default TTLs")

	restore.Settings, restore.DryRun = true, true
	_, err = readback.Restore(t.Context(), newModel("new", 2, 1), to, restore)
	require.NoError(t, err)
	require.Len(t, now.ttls, 2, "a dry run changes nothing")

	restore.DryRun = false
	result, err = readback.Restore(t.Context(), newModel("new", 2, 1), to, restore)
	require.NoError(t, err)
	require.ElementsMatch(t, append(old.ttls, own), now.ttls)
	require.Contains(t, result.NotRestored[0], `"own/"`)
}

func TestPruningSparesTheLastTokensAndSettings(t *testing.T) {
	c, to := backedUp(t)
	old, o := newControl("shop"), taking()
	o.Keep.Last = 1
	take := func(control archive.SettingsClient) *TakeResult {
		o.Control = control
		c.churn(5)
		taken, err := Take(t.Context(), c, to, o)
		require.NoError(t, err)
		return taken
	}
	withTokens := take(old)
	old.narrow = true
	take(old)
	take(old)
	require.Equal(t, 2, requireMoments(t, c, to))
	take(nil)
	take(nil)
	require.Equal(t, 3, requireMoments(t, c, to), "the newest backup has no settings")

	fresh, r := newControl(), restoringAll()
	r.Control, r.Tokens, r.NoKeys, r.At = fresh, true, true, withTokens.Moment
	restored, err := readback.Restore(t.Context(), c, to, r)
	require.NoError(t, err)
	require.Empty(t, restored.Tokens, "the backup's own cluster has revoked it since")
	restored, err = readback.Restore(t.Context(), newModel("new", 2, 1), to, r)
	require.NoError(t, err)
	require.Equal(t, []string{"shop"}, restored.Tokens)

	old.narrow = false
	take(old)
	require.Equal(t, 1, requireMoments(t, c, to))
}
