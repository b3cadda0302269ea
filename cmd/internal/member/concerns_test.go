package member

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/ring"
)

func TestGatewayWarnsOfAZoneWithoutNodes(t *testing.T) {
	table := &ring.Table{Members: []ring.Member{{Node: "n1", Zone: ring.JoinZone("eu-1a", "h1")}}}
	require.Empty(t, zoneConcerns("", table))
	require.Empty(t, zoneConcerns("eu-1a", table))
	require.Contains(t, zoneConcerns("a", table)[0].GetReason(), `"a", which has no node`)
}
