package pubsub

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/gateway/internal/redis/layout"
)

// FuzzScope checks that a topic's watch has every key whose notification matches the topic.
func FuzzScope(f *testing.F) {
	for _, pattern := range []string{"*", "_?key*", "__keyspace@1*", "__keyspace@1__:k", `__keyspace@12__:\k*`, "__keyevent@1[2]__:del", "__keyevent@0__:del"} {
		for _, db := range []uint8{0, 1, 12} {
			f.Add(pattern, true, db, "k")
			f.Add(pattern, false, db, "k")
		}
	}
	f.Fuzz(func(t *testing.T, name string, pattern bool, db uint8, key string) {
		space, topic := allDBChannels[db%layout.DatabaseCount], Topic{name, pattern}
		if key != "" && (topic.matches(space.keyspacePrefix+key) || topic.matches(space.keyeventPrefix+"del")) {
			s, ok := topic.scope()
			stored := space.db.StoredKey(key)
			require.True(t, ok && (s.storedKey == stored || s.isPrefix && strings.HasPrefix(stored, s.storedKey)), "%+v", s)
			require.True(t, NotifyFlags("KEg").enablesTopic(topic))
		}
	})
}
