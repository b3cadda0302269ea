package member

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/kringdb/kring/cmd/internal/identity"
	"github.com/kringdb/kring/node/store"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/client"
)

// replaceLogInterval is how often the node logs that no coordinator has decided on its replacement yet.
const replaceLogInterval = 10 * time.Second

// requestReplacement registers the store that replaces the damaged one. The coordinators refuse it if a partition would have
// no complete copy left, or if the node was removed. requestReplacement repeats the request until they decide or ctx ends.
func (n *nodeRunner) requestReplacement(ctx context.Context, id store.Identity, start uint64) (err error) {
	coordinators, err := client.NewCoordinators(client.CoordinatorsConfig{
		Seeds: n.member.gossip.Seeds, DialOptions: n.config.Security.DialOptions(identity.Coordinator), Logger: n.config.Logger,
	})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, coordinators.Close()) }()
	req := &kringv1.RegisterRequest{ClusterId: id.ClusterID, NewestLevel: ring.NewestLevel, OnlyReplaces: id.ClusterID != "", Member: &kringv1.Member{
		NodeId: string(id.Node), StoreId: uint64(id.Store), BootCount: id.Boot, StartId: start, Address: n.address,
		Zone: n.config.Zone, Weight: cmp.Or(n.config.Weight, ring.DefaultWeight),
	}}
	for {
		attempt, cancel := context.WithTimeout(ctx, replaceLogInterval)
		_, err := coordinators.Register(attempt, req)
		late := attempt.Err() != nil && ctx.Err() == nil
		cancel()
		switch {
		case err == nil:
			return nil
		case ctx.Err() != nil:
			return ctx.Err()
		case !late || kverr.CodeOf(err) != kverr.Deadline:
			return fmt.Errorf("the cluster refuses an empty data directory in place of the damaged one, and nothing was moved: %w", err)
		}
		n.config.Logger.Warn("the damaged data directory stays as it is until the coordinators let an empty one take its place; they are "+
			"asked again", "directory", n.config.Data, "error", err)
	}
}
