package admin

import (
	"bytes"
	"context"
	"net/http"
	"slices"

	"golang.org/x/time/rate"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/gateway/internal/exportcut"
	"github.com/kringdb/kring/gateway/internal/web/exchange"
	"github.com/kringdb/kring/internal/clusterlevel"
	"github.com/kringdb/kring/internal/role/restoring"
	"github.com/kringdb/kring/internal/tree"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/access"
	"github.com/kringdb/kring/ring/client"
)

// These limit the cuts that delay writes, as far as the tokens of applications request them at one gateway.
const (
	exportCutsPerSecond = 5
	exportCutBurst      = 20
)

// prefixScope limits the reading calls of backups to the keys with one prefix; see api.ExportPrefixHeader.
type prefixScope struct {
	prefix []byte
	client *core.Client
	cuts   *rate.Limiter

	storedOwners map[tree.Name]treeOwner // from the anchors that this request has read
}

// treeOwner is what an anchor says about its tree. RENAME can move a tree into the scope or out of it.
type treeOwner struct {
	inScope bool
	since   uint64 // the anchor's version, which is the entry of the log that has written it
}

// exportableRoute is the route of a call that backups and exports share. A backup never gets the answer of an export,
// so it cannot take the keys of one prefix for all keys.
func exportableRoute[T any, Request interface {
	*T
	message
}, Response message](
	a *Admin, cuts *rate.Limiter,
	forBackup func(client.Backups, context.Context, Request) (Response, error),
	forExport func(*prefixScope, context.Context, client.Backups, Request) (Response, error),
) exchange.Handler {
	backup := backupRoute(a, authorizeBackup, backupsMethod(a, forBackup))
	return func(x *exchange.Exchange, r *http.Request) error {
		prefix, err := exchange.DecodeBase64(r.Header.Get(api.ExportPrefixHeader))
		if err != nil {
			return kverr.Newf(kverr.BadRequest, "%s must be a prefix in base64url", api.ExportPrefixHeader)
		}
		_, isExport := r.Header[api.ExportPrefixHeader]
		if !isExport || len(prefix) == 0 && r.URL.Path != api.BackupPositionsPath {
			return backup(x, r)
		}
		scope := &prefixScope{
			prefix: prefix, client: a.core.Client, cuts: cuts, storedOwners: map[tree.Name]treeOwner{},
		}
		authorize := func(h *access.Holder, _ Request) error { return h.List(prefix, nil, nil) }
		if len(prefix) == 0 {
			authorize = authorizeBackup
		}
		call := func(b client.Backups, ctx context.Context, req Request) (Response, error) {
			return forExport(scope, ctx, b, req)
		}
		return backupRoute(a, authorize, backupsMethod(a, call))(x, r)
	}
}

// positions returns only what an export needs. The rest would tell of other keys, such as their closed ranges.
func (s *prefixScope) positions(
	ctx context.Context, b client.Backups, req *kringv1.BackupPositionsRequest,
) (*kringv1.BackupPositions, error) {
	at, err := s.fetchPositions(ctx, b, req.GetExact())
	if err != nil {
		return nil, err
	}
	own := &kringv1.BackupPositions{ClusterId: at.ClusterId, UnixMillis: at.UnixMillis}
	if at.Standby != nil {
		own.Standby = &kringv1.StandbyCut{SourceUnixMillis: at.Standby.GetSourceUnixMillis()}
	}
	if restoring.ClosesPrefix(ring.Fence{Restoring: string(at.GetRestoring())}, string(s.prefix)) {
		own.Restoring = []byte(restoring.Set("", restoring.Range{Prefix: string(s.prefix)}))
	}
	tagged := ring.PartitionOf(s.prefix, uint32(len(at.GetPartitions())))
	for id, p := range at.GetPartitions() {
		if s.hasOnePartition() && ring.PartitionID(id) != tagged {
			p = nil
		}
		own.Partitions = append(own.Partitions, &kringv1.BackupPosition{
			Partition: uint32(id), Seq: p.GetSeq(), Epoch: p.GetEpoch(), SeqFloor: p.GetSeqFloor(),
		})
	}
	return own, nil
}

// hasOnePartition reports whether the prefix has a whole hash tag.
func (s *prefixScope) hasOnePartition() bool { return len(ring.HashedPart(s.prefix)) < len(s.prefix) }

// fetchPositions takes the cut of a backup on a standby. It has no writers but its applier, and only that kind of cut
// names a moment of its source.
func (s *prefixScope) fetchPositions(
	ctx context.Context, b client.Backups, exact bool,
) (*kringv1.BackupPositions, error) {
	isStandby := s.client.Fence().Standby()
	if !exact || s.hasOnePartition() && !isStandby { // each position of one log is a moment
		return b.Positions(ctx, &kringv1.BackupPositionsRequest{Prefix: s.prefix})
	}
	if t := s.client.Table(); t != nil && t.Settings.Level >= clusterlevel.RestoreOwners && !isStandby {
		cutter := exportcut.Cutter{Cluster: b, Prefix: s.prefix, AdmitPause: s.admitDelay}
		return cutter.Take(ctx)
	}
	if err := s.admitDelay(ctx); err != nil {
		return nil, err
	}
	return b.Positions(ctx, &kringv1.BackupPositionsRequest{Exact: true})
}

func (s *prefixScope) admitDelay(ctx context.Context) error {
	if s.cuts.Wait(ctx) != nil {
		return kverr.New(kverr.Busy, "too many exports end at once: try again")
	}
	return nil
}

// readLogs returns the changes of the keys in the scope, and of the pages of their collections.
func (s *prefixScope) readLogs(
	ctx context.Context, b client.Backups, req *kringv1.ReadLogsRequest,
) (*kringv1.LogPages, error) {
	resp, err := b.ReadLogs(ctx, req)
	if err != nil {
		return nil, err
	}
	for _, page := range resp.GetPages() {
		var all, kept kringv1.BackupRecords
		if err := all.UnmarshalVTUnsafe(page.GetRecords()); err != nil {
			return nil, err
		}
		owners := s.changedOwners(all.GetRecords())
		for _, r := range all.GetRecords() {
			visible, err := s.includes(ctx, r.GetKey(), page.GetSeq(), owners)
			if err != nil {
				return nil, err
			}
			if visible {
				kept.Records = append(kept.Records, r)
			}
		}
		if page.Records, err = kept.MarshalVT(); err != nil {
			return nil, err
		}
	}
	return resp, nil
}

// readPage returns only the pages of the collection in which the request begins, if that is in the scope.
func (s *prefixScope) readPage(
	ctx context.Context, b client.Backups, req *kringv1.ReadPageRequest,
) (*kringv1.ReadPageResponse, error) {
	name, _, isTreeKey := tree.ParseKey(string(bytes.TrimSuffix(req.GetFrom(), []byte{0})))
	if req.GetLog() || !isTreeKey {
		return nil, kverr.New(kverr.Forbidden, "an export reads only the pages of collections with this call")
	}
	if owner, err := s.storedOwner(ctx, name); !owner.inScope {
		return new(kringv1.ReadPageResponse), err
	}
	resp, err := b.ReadPage(ctx, req)
	if err != nil {
		return nil, err
	}
	var page kringv1.BackupRecords
	if err := page.UnmarshalVTUnsafe(resp.GetRecords()); err != nil {
		return nil, err
	}
	pagePrefix := []byte(name.PagePrefix())
	page.Records = slices.DeleteFunc(page.Records, func(r *kringv1.BackupRecord) bool {
		return !bytes.HasPrefix(r.GetKey(), pagePrefix)
	})
	records, err := page.MarshalVT()
	return &kringv1.ReadPageResponse{
		Records: records, Postponed: resp.GetPostponed(),
		More: resp.GetMore() && bytes.HasPrefix(resp.GetLastKey(), pagePrefix),
	}, err
}

// changedOwners returns the owners that trees had after these changes, because they may have been deleted since.
func (s *prefixScope) changedOwners(changes []*kringv1.BackupRecord) map[tree.Name]treeOwner {
	owners := map[tree.Name]treeOwner{}
	for _, r := range changes {
		if tree.HiddenPrefixOf(r.GetKey()) == "" {
			continue
		}
		name, number, ok := tree.ParseKey(string(r.GetKey()))
		if ok && number == 0 {
			owners[name] = treeOwner{inScope: s.includesOwner(r.GetValue())}
		}
	}
	return owners
}

// includesOwner reports whether the value of an anchor names a key in the scope. A deleted tree is in no scope.
func (s *prefixScope) includesOwner(value []byte) bool {
	anchor, ok := tree.ParseAnchor(string(value))
	return ok && bytes.HasPrefix([]byte(anchor.Key), s.prefix)
}

// includes reports whether a stored key was in the scope after the changes of a page of its log, which ends at seq.
func (s *prefixScope) includes(
	ctx context.Context, key []byte, seq uint64, changedOwners map[tree.Name]treeOwner,
) (bool, error) {
	if tree.HiddenPrefixOf(key) == "" {
		return bytes.HasPrefix(key, s.prefix), nil
	}
	name, _, ok := tree.ParseKey(string(key))
	if !ok {
		return false, nil
	}
	if owner, changed := changedOwners[name]; changed {
		return owner.inScope, nil
	}
	owner, err := s.storedOwner(ctx, name)
	return owner.inScope && owner.since <= seq, err
}

// storedOwner returns the owner that a tree has now.
func (s *prefixScope) storedOwner(ctx context.Context, name tree.Name) (treeOwner, error) {
	if owner, known := s.storedOwners[name]; known {
		return owner, nil
	}
	stored, err := s.client.Get(ctx, []byte(name.AnchorKey()))
	if err != nil && kverr.CodeOf(err) != kverr.NotFound {
		return treeOwner{}, err
	}
	s.storedOwners[name] = treeOwner{inScope: s.includesOwner(stored.Value), since: stored.Version}
	return s.storedOwners[name], nil
}
