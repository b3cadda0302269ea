package e2e

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/ring/client"
)

func testRenewals(t *testing.T, f *fixture) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	c, err := client.Open(ctx, client.Config{Seeds: client.StaticSeeds(f.bases[0])})
	require.NoError(t, err)
	defer c.Close()
	key := []byte("renewed")
	ok := func(_ client.Result, err error) { require.NoError(t, err) }
	ok(c.Put(ctx, key, []byte("one")))

	// A key that is renewed between the watch's first position and its listing still belongs to the present state.
	var synced client.Position
	puts, touched := 0, false
	for change, err := range c.Watch(ctx, client.OneKey(key), client.WatchOptions{Initial: true, SkipRenewals: true}) {
		require.NoError(t, err)
		if change.Kind == client.ChangeSynced {
			synced = change.Position
			break
		}
		if change.Kind == client.ChangePut {
			puts++
		} else if change.Position != client.NoPosition && !touched {
			ok(c.Touch(ctx, key, time.Hour))
			touched = true
		}
	}
	require.Equal(t, 1, puts)

	ok(c.Touch(ctx, key, time.Hour))
	ok(c.Put(ctx, key, []byte("two")))
	ok(c.Touch(ctx, key, time.Millisecond))
	_, out := f.kring(t, "watch", "renewed", "--exact", "--values", "--since", string(synced), "-n", "2", "--skip-renewals")
	require.Regexp(t, `^put .* two\nexpire .*\n$`, out)
	_, out = f.kring(t, "watch", "renewed", "--exact", "--values", "--since", string(synced), "-n", "4")
	require.Regexp(t, `^put .* one\nput .* two\nput .* two\nexpire .*\n$`, out)
}
