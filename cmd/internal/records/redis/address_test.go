package redis

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// The tests with real servers are in cmd/e2e.

func TestParseURL(t *testing.T) {
	for text, want := range map[string]Address{
		"redis://cache":                {Host: "cache", Port: "6379", Database: AllDatabases},
		"REDISS://ann:a%2Fb@[::1]:1/0": {Host: "::1", Port: "1", TLS: true, User: "ann", Password: "a/b"},
		"valkey://:secret@cache/15":    {Host: "cache", Port: "6379", Password: "secret", Database: 15},
	} {
		require.True(t, IsURL(text))
		got, err := ParseURL(text)
		require.NoError(t, err)
		require.Equal(t, want, got)
		require.NotContains(t, got.String(), "@")
	}
	for _, text := range []string{"redis://", "redis://:se/cret@cache", "redis://:secret@cache/x", "redis://cache/-1", "redis://cache?db=1"} {
		_, err := ParseURL(text)
		require.ErrorIs(t, err, errURL, text)
	}
	require.False(t, IsURL("redis.json"))
}

// TestStoredKeysOfASource: a comparison reads each key that an import could store once, and names no other.
func TestStoredKeysOfASource(t *testing.T) {
	all, one := Source{Address: Address{Database: AllDatabases}}, Source{Address: Address{Database: 2}, Prefix: "p:"}
	require.Equal(t, []string{""}, all.StoredPrefixes())
	require.Equal(t, []string{".redis/2/p:"}, one.StoredPrefixes())
	for stored, want := range map[string][2]string{
		"p:a": {`key "p:a"`, ""}, ".redis/2/p:a": {`key "p:a" in database 2`, `key "a" in database 2`},
		".redis/12/": {`key "" in database 12`, ""}, ".redis/cursors/1": {"", ""},
	} {
		require.Equal(t, want, [2]string{all.SourceKeyName(stored), one.SourceKeyName(stored)}, stored)
	}
}
