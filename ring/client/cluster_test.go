package client

import (
	"testing"
	"time"

	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/internal/testkit/virtual"
	"github.com/kringdb/kring/proto/kverr"
)

// TestNodeOfAnotherCluster: the address of a node may pass to a node of another cluster before the partition map changes.
// That one refuses the requests, and they are retried until the right node answers.
func TestNodeOfAnotherCluster(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		for _, options := range [][]Option{nil, {Unary()}} {
			c, n, _ := cluster(t, Config{Timeout: 200 * time.Millisecond}, echo)
			another, own := "another", "test"
			n.cluster.Store(&another)
			_, err := c.Put(t.Context(), []byte("k"), []byte("v"), options...)
			requireCode(t, kverr.Unavailable, err) // not OutcomeUnknown: no node has read the request
			_, err = c.Get(t.Context(), []byte("k"), options...)
			requireCode(t, kverr.Unavailable, err)

			n.cluster.Store(&own)
			await.Until(t, "the right node answers", func() bool {
				_, err := c.Put(t.Context(), []byte("k"), []byte("v"), options...)
				return err == nil
			})
		}
	})
}
