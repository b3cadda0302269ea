package coordinator

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc"

	"github.com/kringdb/kring/coordinator/state"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// RebuildConfig configures Rebuild, which recreates the coordinators from the records of the nodes. It is for clusters
// that have lost all coordinators and have no backup.
type RebuildConfig struct {
	RestoreConfig
	Nodes         []string      // gRPC addresses; other nodes are found through the partition maps of these
	AcceptMissing []string      // nodes that are accepted as missing
	Settings      ring.Settings // for nodes that do not know the settings of the cluster; ClusterID is not used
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
	Unsure       []string // for operators: what may be lost because nodes were accepted as missing
	// Tokens has the names of the tokens that the rebuilt cluster accepts, sorted. Open: no token was ever made, and
	// everybody may do everything. If no node knows the tokens, Tokens is nil and Open is false: all requests are
	// refused until an administrator creates a token.
	Tokens []string
	Open   bool
}

// ErrMissingNodes means that nodes did not answer whose records are needed.
var ErrMissingNodes = errors.New("coordinator: not all nodes answered")

// Rebuild requests the records of the nodes and passes a summary to confirm. If confirm returns nil, Rebuild creates
// the data directory of a first coordinator. The nodes continue to serve meanwhile. After an error, Rebuild still
// returns the summary if there is one.
func Rebuild(ctx context.Context, cfg RebuildConfig, confirm func(*Rebuilt) error) (*Rebuilt, error) {
	if err := cfg.checkEmpty(); err != nil {
		return nil, err
	}
	e := &evidence{base: &ring.Table{}, without: map[ring.NodeID]bool{}}
	for _, id := range cfg.AcceptMissing {
		e.without[ring.NodeID(id)] = true
	}
	seeds := map[string]bool{}
	for _, address := range cfg.Nodes {
		seeds[address] = true
	}
	if err := e.gather(ctx, &asker{options: cfg.DialOptions}, seeds); err != nil {
		return nil, err
	}
	if len(e.records) == 0 {
		return nil, fmt.Errorf("%w: none of %s", ErrMissingNodes, strings.Join(cfg.Nodes, ", "))
	}
	e.fallback(cfg.Settings)
	found := e.find()
	out := found.rebuilt(e)
	tokens := cfg.access(found)
	out.Open = tokens == nil
	if !out.Open {
		for _, t := range tokens.GetTokens() {
			out.Tokens = append(out.Tokens, t.GetName())
		}
	}
	if err := found.refuse(len(out.Answered)); err != nil {
		return out, err
	}
	if err := confirm(out); err != nil {
		return out, err
	}
	s := state.New()
	s.Table, s.Overrides = found.table, found.overrides
	s.MemberSince = state.SinceThen(s.Table, s.Table, nil, 0)
	s.PartitionChanged, s.PartitionShort = make([]int64, len(s.Table.Partitions)), make([]int64, len(s.Table.Partitions))
	s.Access = tokens
	return out, cfg.write(s, found.version, 1, cfg.AcceptMissing)
}

// access returns the list of tokens for the rebuilt cluster; nil: everybody may do everything. That is only right if the
// nodes know that there never was a token, or if the cluster level does not allow any.
func (cfg *RebuildConfig) access(f *finding) *kringv1.AccessList {
	if f.access != nil && f.access.GetList() == nil || f.access == nil && !cfg.Secure && f.table.Settings.Level < ring.TokenLevel {
		return nil
	}
	return &kringv1.AccessList{
		Version: uint64(time.Now().Unix()) << restoredIndexShift, // above all earlier versions
		Tokens:  f.access.GetList().GetTokens(),
	}
}

func (f *finding) rebuilt(e *evidence) *Rebuilt {
	out := &Rebuilt{Settings: f.table.Settings, TableVersion: f.table.Version, Restores: f.restores, Unsure: f.unsure}
	for i := range f.table.Members {
		out.Nodes = append(out.Nodes, string(f.table.Members[i].Node))
	}
	for id := range e.records {
		out.Answered = append(out.Answered, string(id))
	}
	slices.Sort(out.Answered)
	return out
}

// fallback uses the operator's settings for nodes that do not know the settings of their cluster.
func (e *evidence) fallback(s ring.Settings) {
	for _, r := range e.records {
		if r.settings.Partitions == 0 && r.clusterID != "" && s.Partitions > 0 {
			r.settings = s
			r.settings.ClusterID = r.clusterID
		}
	}
}

func (f *finding) refuse(answered int) error {
	switch {
	case len(f.trouble) > 0:
		return fmt.Errorf("coordinator: what the nodes know does not fit together: %s", strings.Join(f.trouble, "; "))
	case len(f.missing) > 0:
		text := ""
		if len(f.unsure) > 0 {
			text = ": " + strings.Join(f.unsure, "; ")
		}
		return fmt.Errorf("%w: %d did, and %s did not%s; start them, or accept permanently lost ones as missing", ErrMissingNodes,
			answered, strings.Join(f.missing, ", "), text)
	case f.table.Settings.ClusterID == "":
		return errors.New("coordinator: none of the nodes belongs to a cluster, or none knows its settings: give the number of partitions, " +
			"replicas and min-insync that the cluster was begun with")
	case !f.table.Formed():
		return errors.New("coordinator: no node knows of any partition: the cluster had not formed; begin a new one")
	}
	return nil
}
