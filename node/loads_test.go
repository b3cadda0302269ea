package node

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client"
)

// TestVirtualColdKeyStopsNothingElse: while a participant reads a key for a condition, its partition serves other requests.
// One of them changes the key, so the result of the read is outdated.
func TestVirtualColdKeyStopsNothingElse(t *testing.T) {
	withTraps(t, anyKeys, func(t *testing.T, c *trapped) {
		reading, resume := make(chan struct{}), make(chan struct{})
		c.cold.Store(string(c.b), func() {
			close(reading)
			<-resume
		})
		ended := inBackground(func() error {
			_, err := c.cl.Atomic(t.Context(), []client.Op{{Key: c.a}, check(c.b, client.IfVersion(0))})
			return err
		})
		<-reading
		_, err := c.cl.Put(t.Context(), c.b, nil)
		require.NoError(t, err)
		close(resume)
		require.Equal(t, kverr.PreconditionFailed, kverr.CodeOf(<-ended))
		c.nothingPending()
	})
}
