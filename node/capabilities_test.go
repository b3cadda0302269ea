package node

import (
	"reflect"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/node/store"
	"github.com/kringdb/kring/ring"
)

// The compiler does not notice if a changed signature costs the store a capability.
func TestTheStoreHasEveryCapability(t *testing.T) {
	s := newCluster(t, 1, ring.Settings{Partitions: 1, Replicas: 1, MinInSync: 1}).members[0].node.cfg.Store
	all := reflect.ValueOf(capabilitiesOf(s))
	for _, field := range reflect.VisibleFields(all.Type()) {
		require.False(t, all.FieldByIndex(field.Index).IsZero(), field.Name)
	}
	require.Zero(t, capabilitiesOf(struct{ store.Store }{s}))
}
