package restoring

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/ownkeys"
	"github.com/kringdb/kring/ring"
)

func set(list, prefix string, closed bool) string {
	return Set(list, Range{Prefix: prefix, Open: !closed})
}

func TestListsOfOwners(t *testing.T) {
	all := []Range{{Prefix: "", Owner: 1 << 60, Open: true}, {Prefix: "a"}, {Prefix: "b", Owner: 7}}
	list := Set(Set(Set("", all[2]), all[0]), all[1])
	require.Equal(t, all, slices.Collect(Ranges(list)))
	require.Equal(t, "\x00\x01a\x00\x01b", ClosedIn(list), "the form of 0.14.0")
	require.False(t, ClosesAny(ring.Fence{Restoring: Set("", all[0])}), "a merge")
}

func TestListsOfPrefixes(t *testing.T) {
	long := strings.Repeat("\xff", ring.MaxKeyBytes)
	list := set(set(set(set("", long, true), "a", true), "", true), "a", true)
	require.Equal(t, []string{"", "a", long}, slices.Collect(Prefixes(list)))
	require.LessOrEqual(t, len(list), MaxBytes)
	require.Equal(t, []string{"", "a"}, slices.Collect(Prefixes(list[:len(list)-1])), "damaged")
	require.Empty(t, set(set(set(list, long, false), "", false), "a", false))
}

func TestWhatAFenceCloses(t *testing.T) {
	prefix := ring.Fence{Restoring: set("", "b/", true)}
	require.False(t, ClosesAll(prefix))
	for key, closed := range map[string]bool{"a": false, "b": false, "b/": true, "b/1": true, "b0": false} {
		require.Equal(t, closed, ClosesKey(prefix, []byte(key)), key)
	}
	for p, closed := range map[string]bool{"": true, "b": true, "b/1": true, "b0": false} {
		require.Equal(t, closed, ClosesPrefix(prefix, p), p)
	}
	for r, closed := range map[[2]string]bool{
		{"", ""}: true, {"a", "c"}: true, {"b/1", "b/2"}: true, {"b/9", ""}: true, {"", "b/\x00"}: true,
		{"", "b/"}: false, {"b0", ""}: false,
	} {
		require.Equal(t, closed, ClosesRange(prefix, r[0], r[1]), r)
	}
	for _, all := range []ring.Fence{{Restoring: set("", "", true)}, {Loading: true}} {
		require.True(t, ClosesAll(all))
		require.True(t, ClosesKey(all, []byte(".redis/1/a")), "a numbered database has keys of users")
		require.True(t, ClosesRange(all, ownkeys.PagesPrefix, ""))
		require.False(t, ClosesKey(all, []byte(ownkeys.MessagesPrefix+"a")))
		require.False(t, ClosesRange(all, ownkeys.StandbyPrefix, ownkeys.RangeEnd))
	}
}
