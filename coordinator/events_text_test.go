package coordinator

import (
	"testing"

	"github.com/stretchr/testify/require"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

func TestEventsAreShownInPlainWords(t *testing.T) {
	kept := []*kringv1.Event{
		{Id: 1, Text: "n3 is heard of again"}, {Id: 2, Text: "others lead the 204 partitions of n3 now"}, {Id: 3, Text: "join of n4: done"},
		{Id: 4, Text: "moves: 8 a node and 64 in the cluster at once, 67108864 bytes a second a node"},
	}
	shown := withDisplayTexts(kept)
	require.Equal(t, "n3 is up again", shown[0].GetText())
	require.Equal(t, "other nodes took over 204 partitions of n3", shown[1].GetText())
	require.Same(t, kept[2], shown[2])
	require.Equal(t, "transfer limits: 8 copies at a time for each node, 64 in the cluster; 64 MiB/s for each node", shown[3].GetText())
	require.Equal(t, "n3 is heard of again", kept[0].GetText(), "the state is the same at every coordinator")
}
