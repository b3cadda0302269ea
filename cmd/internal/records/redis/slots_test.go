package redis

import (
	"encoding/json"
	"maps"
	"slices"
	"testing"

	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"
)

// answerOf returns the answer that a text of JSON describes, or nil.
func answerOf(text string) *redis.Cmd {
	var convert func(any) any
	convert = func(value any) any {
		switch value := value.(type) {
		case float64:
			return int64(value)
		case []any:
			for i := range value {
				value[i] = convert(value[i])
			}
		}
		return value
	}
	var value any
	if json.Unmarshal([]byte(text), &value) != nil {
		return nil
	}
	return withReply(command("cluster", "slots"), convert(value))
}

func TestFormsOfClusterSlots(t *testing.T) {
	for text, want := range map[string][]string{
		`[[0,9,["10.0.0.1",1],["10.0.0.2",2]]]`:                                       {"10.0.0.1:1", "10.0.0.2:2"},
		`[[0,9,["::1",1,"a"]]]`:                                                       {"[::1]:1"},
		`[[0,9,["a.example",1,"a",["ip","10.0.0.1"]]]]`:                               {"a.example:1"},
		`[[0,9,["",1,"a",[]]]]`:                                                       {"asked:1"},
		`[[0,9,["?",1,"a",["ip","10.0.0.1"]]]]`:                                       {"10.0.0.1:1"},
		`[[0,4,[null,1,"a",["ip","10.0.0.1"]]],[5,9,[null,2,"b",["ip","10.0.0.2"]]]]`: {"asked:1", "asked:2"},
		`[[0,4,[null,1,"a",["ip","10.0.0.1"]]],[5,9,[null,1,"b",["ip","10.0.0.2"]]]]`: {"10.0.0.1:1", "10.0.0.2:1"},
		`[[0,4,[null,1,"a",["ip","10.0.0.1"]]],[7,9,[null,1,"a",["ip","10.0.0.1"]]]]`: {"asked:1"},
	} {
		ranges, err := parseSlots(answerOf(text))
		require.NoError(t, err, text)
		require.Equal(t, want, slices.Sorted(maps.Values(nodeAddresses(ranges, "asked"))), text)
	}
	for _, text := range []string{`[[0,9]]`, `[[0,9,["a"]]]`, `[[0,9,[1,1]]]`, `"OK"`} {
		_, err := parseSlots(answerOf(text))
		require.ErrorContains(t, err, "unknown form", text)
	}
}

// FuzzSlots: each range that is accepted has a primary with an address.
func FuzzSlots(f *testing.F) {
	f.Add(`[[0,4,[null,1,"a",["ip","10.0.0.1"]],["?",2]]]`)
	f.Fuzz(func(t *testing.T, text string) {
		answer := answerOf(text)
		if answer == nil {
			return
		}
		ranges, err := parseSlots(answer)
		for i := 0; err == nil && i < len(ranges); i++ {
			require.NotEmpty(t, nodeAddresses(ranges, "asked")[ranges[i].nodes[0]])
		}
	})
}
