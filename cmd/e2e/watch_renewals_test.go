package e2e

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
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

func testRedisRenewals(t *testing.T, f *fixture) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	c, err := client.Open(ctx, client.Config{Seeds: client.StaticSeeds(f.bases[0])})
	require.NoError(t, err)
	defer c.Close()
	r := redis.NewClient(&redis.Options{Addr: f.redis[0]})
	defer r.Close()
	send(t, r, "mset {r}a 1 {r}same 1 {r}grown 1 {r}old 1 elsewhere 1", "hset {r}h f 1", "hset {r}field f 1")
	var changed []string
	tagged := client.Range{Prefix: []byte("{r}")}
	for change, err := range c.Watch(ctx, tagged, client.WatchOptions{SkipRenewals: true}) {
		require.NoError(t, err)
		if change.Kind == client.ChangeSynced {
			for _, pipeline := range []string{
				"expire {r}a 500", "expire {r}a 600,get {r}a", "expireat {r}a 4000000000", "persist {r}a",
				"getex {r}a ex 500", "multi,incr elsewhere,expire {r}a 700,hlen {r}h,expire {r}h 700,exec",
				"set {r}same 1 ex 500", "multi,append {r}grown 2,expire {r}grown 500,expire {r}a 800,exec",
				"multi,expire {r}field 500,hset {r}field f 2,exec", "rename {r}old {r}new", "set {r}end 1",
			} {
				send(t, r, strings.Split(pipeline, ",")...)
			}
		}
		if string(change.Key) == "{r}end" {
			break
		}
		if change.Kind == client.ChangePut {
			changed = append(changed, string(change.Key))
		}
	}
	require.Equal(t, []string{"{r}same", "{r}grown", "{r}field", "{r}new"}, changed)
	require.Greater(t, r.TTL(ctx, "{r}a").Val(), 700*time.Second)
}
