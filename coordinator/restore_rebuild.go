package coordinator

import (
	"context"
	"fmt"
	"strings"
	"time"

	"google.golang.org/grpc"

	"github.com/kringdb/kring/coordinator/internal/adopt"
	"github.com/kringdb/kring/coordinator/state"
	"github.com/kringdb/kring/internal/clusterlevel"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// RebuildConfig configures Rebuild, which recreates the coordinators from the records of the nodes. It is for clusters
// that have lost all coordinators and have no backup.
type RebuildConfig struct {
	RestoreConfig
	Nodes         []string      // gRPC addresses; other nodes are found through the partition maps of these
	AcceptMissing []string      // nodes that are accepted as missing
	Settings      ring.Settings // used for nodes that do not know the settings of the cluster; ClusterID is not used
	DialOptions   []grpc.DialOption
	// Secure says that the members have identities. If no node knows the tokens, the rebuilt cluster then refuses all
	// requests until an administrator creates one.
	Secure bool
}

// Rebuilt describes what Rebuild has found.
type Rebuilt struct {
	Settings ring.Settings
	Nodes    []string // members, sorted
	Answered []string // all nodes that answered, sorted
	// TableVersion is the version of the newest partition map that a node holds. 0: all nodes have restarted and hold
	// none.
	TableVersion uint64
	Restores     uint16   // how often the coordinators were restored before, according to the epochs
	Unsure       []string // tells operators what may be lost because nodes were accepted as missing
	// Tokens has the names of the tokens that the rebuilt cluster accepts, sorted. Open: no token was ever made, and
	// everybody may do everything. If no node knows the tokens, Tokens is nil and Open is false: all requests are
	// refused until an administrator creates a token.
	Tokens []string
	Open   bool
}

// ErrMissingNodes means that nodes did not answer whose records are needed.
var ErrMissingNodes = adopt.ErrMissingNodes

// Rebuild requests the records of the nodes and passes a summary to confirm. If confirm returns nil, Rebuild creates
// the data directory of a first coordinator. The nodes continue to serve meanwhile. After an error, Rebuild still
// returns the summary if there is one.
func Rebuild(ctx context.Context, cfg RebuildConfig, confirm func(*Rebuilt) error) (*Rebuilt, error) {
	if err := cfg.checkEmpty(); err != nil {
		return nil, err
	}
	e := &adopt.Evidence{BaseTable: &ring.Table{}, AcceptedMissing: map[ring.NodeID]bool{}}
	for _, id := range cfg.AcceptMissing {
		e.AcceptedMissing[ring.NodeID(id)] = true
	}
	seeds := map[string]bool{}
	for _, address := range cfg.Nodes {
		seeds[address] = true
	}
	fetcher := &recordsFetcher{dialOptions: cfg.DialOptions}
	if err := e.FetchRecords(fetcher.fetchFunc(ctx), seeds); err != nil {
		return nil, err
	}
	e.AssumeSettings(cfg.Settings)
	found := e.Reconcile()
	if len(found.AnsweredNodes) == 0 {
		return nil, fmt.Errorf("%w: none of %s", ErrMissingNodes, strings.Join(cfg.Nodes, ", "))
	}
	out := &Rebuilt{
		Settings: found.Table.Settings, Answered: found.AnsweredNodes, TableVersion: found.Table.Version, Restores: found.RestoreCount, Unsure: found.LossWarnings,
	}
	for i := range found.Table.Members {
		out.Nodes = append(out.Nodes, string(found.Table.Members[i].Node))
	}
	tokens := cfg.accessList(found)
	out.Open = tokens == nil
	if !out.Open {
		for _, t := range tokens.GetTokens() {
			out.Tokens = append(out.Tokens, t.GetName())
		}
	}
	if err := found.RebuildError(); err != nil {
		return out, err
	}
	if err := confirm(out); err != nil {
		return out, err
	}
	s := state.New()
	s.Table, s.Overrides = found.Table, found.Overrides
	s.MemberSince = state.SinceThen(s.Table, s.Table, nil, 0)
	s.PartitionChanged, s.PartitionShort = make([]int64, len(s.Table.Partitions)), make([]int64, len(s.Table.Partitions))
	s.Access = tokens
	return out, cfg.writeDataDir(s, found.Version, 1, cfg.AcceptMissing)
}

// accessList returns the list of tokens for the rebuilt cluster; nil: everybody may do everything. That is only right if the
// nodes know that there never was a token, or if the cluster level does not allow any.
func (cfg *RebuildConfig) accessList(f *adopt.Result) *kringv1.AccessList {
	predatesTokens := !cfg.Secure && f.Table.Settings.Level < clusterlevel.Tokens
	if f.Access != nil && f.Access.GetList() == nil || f.Access == nil && predatesTokens {
		return nil
	}
	return &kringv1.AccessList{
		Version: uint64(time.Now().Unix()) << restoredIndexShift, // above all earlier versions
		Tokens:  f.Access.GetList().GetTokens(),
		Revoked: f.Access.GetList().GetRevoked(), SourceUnixMillis: f.Access.GetList().GetSourceUnixMillis(),
	}
}
