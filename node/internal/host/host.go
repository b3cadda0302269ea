// Package host describes a node to its side jobs. None of them sees the node itself.
package host

import (
	"context"
	"log/slog"

	"github.com/kringdb/kring/node/internal/cold"
	"github.com/kringdb/kring/node/internal/pacer"
	"github.com/kringdb/kring/node/store"
	"github.com/kringdb/kring/ring"
)

// Host is what all side jobs need. Each job declares its other needs beside it.
type Host struct {
	Store           store.Store
	Pacer           *pacer.Pacer
	Disk            *cold.Disk
	Log             *slog.Logger
	Self            func() ring.Replica
	ClusterID       func() string               // empty: no cluster has accepted the node yet
	CheckCluster    func(context.Context) error // returns a gRPC error if a call is meant for another cluster
	Table           func() *ring.Table          // nil: the node has no partition map yet
	IsClusterFormed func() bool                 // the partition map is that of a formed cluster
	PartitionCount  func() uint32               // 0: not known yet
}
