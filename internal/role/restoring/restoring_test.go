package restoring

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/ownkeys"
	"github.com/kringdb/kring/ring"
)

func TestListsOfPrefixes(t *testing.T) {
	long := strings.Repeat("\xff", ring.MaxKeyBytes)
	list := Set(Set(Set(Set("", long, true), "a", true), "", true), "a", true)
	require.Equal(t, []string{"", "a", long}, slices.Collect(Prefixes(list)))
	require.LessOrEqual(t, len(list), MaxBytes)
	require.Equal(t, []string{"", "a"}, slices.Collect(Prefixes(list[:len(list)-1])), "damaged")
	require.Empty(t, Set(Set(Set(list, long, false), "", false), "a", false))
}

func TestWhatAFenceCloses(t *testing.T) {
	prefix := ring.Fence{Restoring: Set("", "b/", true)}
	require.False(t, ClosesAll(prefix))
	for key, closed := range map[string]bool{"a": false, "b": false, "b/": true, "b/1": true, "b0": false} {
		require.Equal(t, closed, ClosesKey(prefix, []byte(key)), key)
	}
	for r, closed := range map[[2]string]bool{
		{"", ""}: true, {"a", "c"}: true, {"b/1", "b/2"}: true, {"b/9", ""}: true, {"", "b/\x00"}: true,
		{"", "b/"}: false, {"b0", ""}: false,
	} {
		require.Equal(t, closed, ClosesRange(prefix, r[0], r[1]), r)
	}
	for _, all := range []ring.Fence{{Restoring: Set("", "", true)}, {Loading: true}} {
		require.True(t, ClosesAll(all))
		require.True(t, ClosesKey(all, []byte(".redis/1/a")), "a numbered database has keys of users")
		require.True(t, ClosesRange(all, ownkeys.PagesPrefix, ""))
		require.False(t, ClosesKey(all, []byte(ownkeys.MessagesPrefix+"a")))
		require.False(t, ClosesRange(all, ownkeys.StandbyPrefix, ownkeys.RangeEnd))
	}
}
