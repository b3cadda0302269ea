package feed

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestGatewaysHavePlacesOfTheirOwn(t *testing.T) {
	var s Server
	for range MaxFeeds {
		require.True(t, s.add(&feed{}))
	}
	require.False(t, s.add(&feed{}))
	require.True(t, s.add(&feed{gateway: true}))
}
