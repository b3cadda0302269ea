package pubsub

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/ring/client"
)

// The next subscriber starts another feed, so a stopped one would deliver a message twice.
func TestRaceFeedStopsWithinABatch(t *testing.T) {
	received := 0
	f := &feed{cancel: func() {}, receive: func(*feed, *client.Change) { received++ }}
	require.NoError(t, f.apply(&client.Change{Kind: client.ChangePut}))
	f.stop()
	require.Error(t, f.apply(&client.Change{Kind: client.ChangePut}))
	require.Equal(t, 1, received)
}
