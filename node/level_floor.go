package node

import (
	"context"
	"fmt"

	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client"
)

// awaitFirstMap returns nil once the node has a partition map, or ctx has ended. It returns an error if the cluster
// that has registered the node is below clusterlevel.Floor, which only a leader of an older release allows. The node
// must stop then: it cannot serve, but its heartbeats would keep its partitions from failing over.
func awaitFirstMap(ctx context.Context, n *Node, cachedRing *client.CachedRing) error {
	for {
		changed := cachedRing.Changed()
		if t := cachedRing.Table(); t != nil && t.Formed() {
			return nil
		}
		n.configMu.Lock()
		registeredAt := n.minTableVersion // an earlier map may be that of a coordinator that lags
		n.configMu.Unlock()
		if e := kverr.As(cachedRing.Err()); e != nil && e.Code == kverr.UpgradeFirst && e.Version >= registeredAt {
			return fmt.Errorf("node: %w", e)
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil
		}
	}
}
