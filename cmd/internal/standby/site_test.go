package standby

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/kringdb/kring/cmd/internal/backup/archive"
	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/coordinator/state"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/backoff"
	"github.com/kringdb/kring/internal/ownkeys"
	"github.com/kringdb/kring/internal/role"
	"github.com/kringdb/kring/internal/role/restoring"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/ringpb"
)

var errCut = errors.New("cut off")

// site is a cluster with the coordinators' real state, and a model of its nodes. The lock of its world guards it.
type site struct {
	defaultTTLs []api.DefaultTTL

	*world
	id     string
	target *bucket // the target of its continuous backup

	state *state.State
	index uint64

	logs       []partitionLog
	run, epoch uint64
	obeyed     ring.Fence          // the fence obeyed by the nodes; they learn of a new one only in AwaitFence
	lastTokens *kringv1.AccessList // before the last change, if an applier has made that
	late       []*kringv1.ApplyChangesRequest
	room       int // keys that fit; 0: any number

	clientKeys map[string]string // what the cluster must have since its promotion; nil: it was not promoted
	loads      int
	losses     int // how often writes have vanished
	read, seen int // losses at the last reading of the record, and when an applier last reported its check
}

// partitionLog is never modified, except by appends. So a copy is a snapshot of a disk.
type partitionLog struct {
	entries []logEntry
	floor   uint64
}

type logEntry struct {
	seq, fingerprint, epoch uint64
	*record                 // nil: a no-op
}

func (l partitionLog) last() uint64 { return l.entries[len(l.entries)-1].seq }

func (l partitionLog) entry(seq uint64) logEntry {
	if i := slices.IndexFunc(l.entries, func(e logEntry) bool { return e.seq == seq }); i >= 0 {
		return l.entries[i]
	}
	return logEntry{}
}

// changes returns the last entry of each key after since, up to until, sorted by key.
func (l partitionLog) changes(since, until uint64) []logEntry {
	last := map[string]logEntry{}
	for _, e := range l.entries {
		if e.record != nil && e.seq > since && e.seq <= until {
			last[string(e.Key)] = e
		}
	}
	return slices.SortedFunc(maps.Values(last), func(a, b logEntry) int { return slices.Compare(a.Key, b.Key) })
}

func (l partitionLog) keys() []logEntry {
	return slices.DeleteFunc(l.changes(0, l.last()), func(e logEntry) bool { return isDelete(e.record) })
}

func (s *site) append(id int, r *record) {
	l := &s.logs[id]
	seq := l.floor + 1
	if len(l.entries) > 0 {
		seq = max(seq, l.last()+1)
	}
	l.entries = append(l.entries, logEntry{seq, s.random.Uint64() | 1, s.epoch, r})
	if r == nil || isDelete(r) || isExcludedKey(r) {
		return
	}
	version := fmt.Sprint(string(r.Key), " ", seq)
	if owner := s.owners[version]; owner != nil && owner != s {
		s.failf("%s and %s both have the version %s", owner.id, s.id, version)
	}
	s.owners[version] = s
}

func (s *site) store(r *record) { s.append(int(ring.PartitionOf(r.Key, uint32(len(s.logs)))), r) }

func (s *site) values() map[string]string {
	all := map[string]string{}
	for _, l := range s.logs {
		for _, e := range l.keys() {
			if !strings.HasPrefix(string(e.Key), ownkeys.StandbyPrefix) {
				all[string(e.Key)] = string(e.Value)
			}
		}
	}
	return all
}

func (s *site) recordKeys() (found []*record) {
	for _, l := range s.logs {
		for _, e := range l.keys() {
			if strings.HasPrefix(string(e.Key), ownkeys.StandbyPrefix) {
				found = append(found, e.record)
			}
		}
	}
	return found
}

func (s *site) fence() ring.Fence { return s.state.Table.Settings.Fence }

func (s *site) decide(cmd *kringv1.CoordinatorCommand) error {
	s.index++
	cmd.UnixMillis = time.Now().UnixMilli()
	before := s.state.Standby.GetProgress().GetLoad()
	tokens := s.state.Access
	r, _ := s.state.Apply(s.index, proto.CloneOf(cmd))
	if s.state.Access != tokens {
		s.lastTokens = s.state.Access
		if cmd.GetChangeFence() != nil {
			s.lastTokens = tokens
		}
	}
	if before == nil && s.state.Standby.GetProgress().GetLoad() != nil {
		s.loads++
	}
	return r.Err
}

func (s *site) fenceState() *kringv1.FenceState {
	f := role.FenceStateOf(s.state.Table, s.state.Standby, s.state.Access)
	f.ClusterId = s.id
	return f
}

// restart starts the nodes again.
func (s *site) restart() {
	next := *s.state.Table
	next.Members = slices.Clone(next.Members)
	next.Members[0].Boot += s.run
	s.state.Table, s.run, s.epoch = &next, s.run+1, s.epoch+1
	for id := range s.logs {
		s.append(id, nil)
	}
}

// setBack starts the nodes with older disks for some partitions. With override, it is kring recover, which the coordinators note.
func (s *site) setBack(disks []partitionLog, ids []int, override bool) {
	for _, id := range ids {
		old := partitionLog{slices.Clone(disks[id].entries), s.logs[id].floor}
		if override {
			old.floor = role.NextLossySeq(s.logs[id].floor, s.logs[id].last()) + ring.OverrideGap
		}
		s.logs[id] = old
	}
	if override && s.fence().Standby() {
		s.state.Standby = proto.CloneOf(s.state.Standby)
		s.state.Standby.Lost = true
	}
	s.losses++
	s.restart()
}

// replaceCoordinators restores the coordinators from an encoded state, or rebuilds them if that is nil. They adopt what the nodes know.
func (s *site) replaceCoordinators(saved []byte) {
	table, tokens := *s.state.Table, s.state.Access
	s.state = state.New()
	s.state.Table, s.state.Access = &table, tokens
	table.Settings.Fence = ring.Fence{}
	if saved != nil {
		var err error
		s.state, err = state.Decode(saved)
		require.NoError(s.t, err)
		require.NoError(s.t, s.decide(state.RaiseLevelTo(table.Settings.Level)))
		s.state.Access = tokens
	}
	settings := table.Settings
	settings.Fence = role.NewerFence(s.obeyed, s.fence())
	adopt := &kringv1.AdoptCommand{Settings: ringpb.FromSettings(settings)}
	for i := range table.Members {
		adopt.Members = append(adopt.Members, ringpb.FromMember(&table.Members[i]))
	}
	for _, p := range table.Partitions {
		p.Epoch = ring.NewEpoch(p.Epoch.Restores()+1, s.index)
		adopt.Partitions = append(adopt.Partitions, ringpb.FromPartition(&p))
	}
	s.epoch = uint64(ring.NewEpoch(ring.Epoch(s.epoch).Restores()+1, ring.Epoch(s.epoch).Number()+1))
	s.state.Restored = new(kringv1.CoordinatorSnapshot_Restored)
	require.NoError(s.t, s.decide(&kringv1.CoordinatorCommand{Command: &kringv1.CoordinatorCommand_Adopt{Adopt: adopt}}))
}

func (s *site) applyChanges(req *kringv1.ApplyChangesRequest) error {
	if req.GetFence() != s.obeyed.Number || !s.obeyed.Standby() {
		return errors.New("read-only")
	}
	for _, r := range req.GetRecords() {
		if s.room > 0 && !isDelete(r) && !isExcludedKey(r) && len(s.values()) >= s.room {
			return &rest.Problem{Status: http.StatusInsufficientStorage}
		}
		if !isExcludedKey(r) && role.IsAtConsistentCut(s.state.Standby) {
			s.failf("%s gets the key %s, while its coordinators note a whole cut", s.id, r.Key)
		}
		s.store(r)
	}
	return nil
}

// process is the connection of one command to a site. A call may fail before or after its effect. A write takes some time, and may
// arrive after its failure.
type process struct {
	archive.Cluster // the calls that nothing makes here
	*site
	flaky  bool // its calls fail as often as the world says
	reader bool // it is no administrator
	dead   atomic.Bool
}

func (p *process) call(ctx context.Context, effect func() error) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if ctx.Err() != nil || p.dead.Load() { // under the lock, so that no call follows the test's next step after a kill
		return errCut
	}
	p.late = slices.DeleteFunc(p.late, func(req *kringv1.ApplyChangesRequest) bool {
		return req.GetFence() < p.obeyed.Number || p.random.IntN(10) == 0 && p.applyChanges(req) == nil
	})
	fails := p.flaky && p.failing > 0 && p.random.IntN(p.failing) == 0
	if fails && p.random.IntN(2) == 0 {
		return errCut
	}
	if err := effect(); err != nil || !fails {
		return err
	}
	return errCut
}

// answer is call for an effect with a result.
func answer[T any](ctx context.Context, p *process, effect func() (T, error)) (result T, _ error) {
	err := p.call(ctx, func() (err error) {
		result, err = effect()
		return err
	})
	if err != nil {
		return *new(T), err
	}
	return result, nil
}

func (p *process) ChangeFence(ctx context.Context, req *kringv1.ChangeFenceRequest) (*kringv1.FenceState, error) {
	return answer(ctx, p, func() (*kringv1.FenceState, error) {
		err := p.decide(&kringv1.CoordinatorCommand{Command: &kringv1.CoordinatorCommand_ChangeFence{ChangeFence: req}})
		return p.fenceState(), err
	})
}

func (p *process) ReportStandby(ctx context.Context, req *kringv1.NoteStandbyRequest) (*kringv1.FenceState, error) {
	return answer(ctx, p, func() (*kringv1.FenceState, error) {
		if req.GetBeginsLoad() && req.GetNumber() == p.fence().Number {
			p.seen = p.read
		}
		err := p.decide(&kringv1.CoordinatorCommand{Command: &kringv1.CoordinatorCommand_NoteStandby{NoteStandby: req}})
		return p.fenceState(), err
	})
}

func (p *process) UpdateNotes(ctx context.Context, req *kringv1.NoteBackupRequest) (*kringv1.BackupNotes, error) {
	return answer(ctx, p, func() (*kringv1.BackupNotes, error) {
		err := p.decide(&kringv1.CoordinatorCommand{Command: &kringv1.CoordinatorCommand_NoteBackup{NoteBackup: req}})
		return p.state.Backups, err
	})
}

func (p *process) AwaitFence(ctx context.Context, _ uint64) ([]string, error) {
	return nil, p.call(ctx, func() error {
		p.obeyed = p.fence()
		return nil
	})
}

func (p *process) ReadStandbyRecord(ctx context.Context, _ uint64) ([]*record, error) {
	return answer(ctx, p, func() ([]*record, error) {
		p.read = p.losses
		return p.recordKeys(), nil
	})
}

func (p *process) ApplyChanges(ctx context.Context, req *kringv1.ApplyChangesRequest) error {
	var takes time.Duration
	p.locked(func() { takes = time.Duration(p.random.IntN(100)) * time.Millisecond })
	backoff.Sleep(ctx, takes)
	err := p.call(ctx, func() error { return p.applyChanges(req) })
	if errors.Is(err, errCut) {
		p.locked(func() { p.late = append(p.late, req) })
	}
	return err
}

func (p *process) position(id int) *kringv1.BackupPosition {
	return &kringv1.BackupPosition{Partition: uint32(id), Seq: p.logs[id].last(), SeqFloor: p.logs[id].floor, Epoch: p.epoch, Run: p.run}
}

func (p *process) Positions(ctx context.Context, exact bool) (*kringv1.BackupPositions, error) {
	return answer(ctx, p, func() (*kringv1.BackupPositions, error) {
		p.millis = max(p.millis+1, time.Now().UnixMilli())
		at := &kringv1.BackupPositions{ClusterId: p.id, UnixMillis: p.millis}
		for id := range p.logs {
			at.Partitions = append(at.Partitions, p.position(id))
		}
		at.Restoring = []byte(restoring.ClosedIn(p.fence().Restoring))
		switch f := p.fence(); {
		case !exact:
		case f.Standby():
			at.Standby = role.CutBetween(p.fenceState(), p.fenceState())
		case f.Mode == ring.FenceReadOnly:
			at.ReadOnlyFence = f.Number
			fallthrough
		default:
			p.moments[p.millis] = p.values()
		}
		return at, nil
	})
}

func (p *process) Cut(ctx context.Context) (*kringv1.BackupPositions, error) {
	return p.Positions(ctx, true)
}

func (p *process) RaiseVersions(ctx context.Context, req *kringv1.RaiseVersionsRequest) error {
	return p.call(ctx, func() error {
		for _, at := range req.GetPartitions() {
			p.logs[at.GetPartition()].floor = req.GetAbove() + ring.OverrideGap
		}
		p.restart()
		return nil
	})
}

func (p *process) HasKeys(ctx context.Context, _ []byte) (bool, error) {
	return answer(ctx, p, func() (bool, error) { return len(p.values()) > 0, nil })
}

func (p *process) NodeStartIDs(ctx context.Context) ([]string, error) {
	return answer(ctx, p, func() ([]string, error) { return []string{fmt.Sprint(p.run)}, nil })
}

func encodeEntries(entries []logEntry, unchangedUpTo uint64) ([]byte, error) {
	var page kringv1.BackupRecords
	for _, e := range entries {
		if e.seq <= unchangedUpTo {
			e.record = &record{Key: e.Key, Kind: kringv1.BackupRecord_KIND_UNCHANGED}
		}
		page.Records = append(page.Records, e.record)
	}
	return page.MarshalVT()
}

// ReadPage returns at most eight keys.
func (p *process) ReadPage(ctx context.Context, req *kringv1.ReadPageRequest) (*kringv1.ReadPageResponse, error) {
	return answer(ctx, p, func() (_ *kringv1.ReadPageResponse, err error) {
		l := p.logs[req.GetPartition()]
		resp := &kringv1.ReadPageResponse{Position: p.position(int(req.GetPartition())), Postponed: p.random.IntN(10) == 0}
		mark := req.GetMark()
		resp.Unproven = mark.GetFingerprint() != 0 && l.entry(mark.GetSeq()).fingerprint != mark.GetFingerprint()
		switch {
		case resp.Postponed || resp.Unproven:
			return resp, nil
		case req.GetUntil() > l.last():
			return nil, errCut
		}
		resp.Mark = &kringv1.BackupMark{Seq: l.last(), Fingerprint: l.entry(l.last()).fingerprint, Epoch: p.epoch, Run: p.run}
		found := slices.DeleteFunc(l.keys(), func(e logEntry) bool { return string(e.Key) < string(req.GetFrom()) })
		resp.More, found = len(found) > 8, found[:min(len(found), 8)]
		if req.GetLog() {
			resp.More, found, resp.Position.Seq = false, l.changes(req.GetSince(), req.GetUntil()), req.GetUntil()
		}
		if len(found) > 0 {
			resp.Count, resp.FirstKey, resp.LastKey = uint32(len(found)), found[0].Key, found[len(found)-1].Key
		}
		resp.Records, err = encodeEntries(found, req.GetSince())
		return resp, err
	})
}

func (p *process) ReadLogs(ctx context.Context, req *kringv1.ReadLogsRequest) (*kringv1.LogPages, error) {
	return answer(ctx, p, func() (_ *kringv1.LogPages, err error) {
		resp := new(kringv1.LogPages)
		for _, r := range req.GetRanges() {
			l := p.logs[r.GetPartition()]
			if l.last() < max(r.GetMarkSeq(), r.GetUntil()) {
				return nil, errCut
			}
			page := &kringv1.LogPage{
				Partition: r.GetPartition(), Since: r.GetSince(), Seq: r.GetUntil(), Run: p.run, Fingerprint: l.entry(r.GetUntil()).fingerprint,
				MarkFingerprint: l.entry(r.GetMarkSeq()).fingerprint, MarkEpoch: l.entry(r.GetMarkSeq()).epoch,
			}
			if page.Records, err = encodeEntries(l.changes(r.GetSince(), r.GetUntil()), 0); err != nil {
				return nil, err
			}
			resp.Pages = append(resp.Pages, page)
		}
		return resp, nil
	})
}

// control is the archive.SettingsClient of a process.
type control struct {
	archive.SettingsClient // the calls of a restore
	p                      *process
}

func (c control) Settings(context.Context) (api.Settings, api.Limits, error) {
	return api.Settings{Partitions: 1}, api.Limits{}, nil
}

func (c control) DefaultTTLs(context.Context) (rules []api.DefaultTTL, _ error) {
	c.p.locked(func() { rules = append([]api.DefaultTTL{}, c.p.defaultTTLs...) })
	return rules, nil
}

func (c control) SetDefaultTTL(_ context.Context, rule api.DefaultTTL) error {
	c.p.locked(func() { c.p.defaultTTLs = append(c.p.defaultTTLs, rule) })
	return nil
}

func (c control) Tokens(ctx context.Context) (*kringv1.AccessList, error) {
	if c.p.reader {
		return nil, archive.ErrNotAdmin
	}
	return answer(ctx, c.p, func() (*kringv1.AccessList, error) {
		list := &kringv1.AccessList{Version: c.p.state.Access.GetVersion()}
		for _, t := range c.p.state.Access.GetTokens() {
			list.Tokens = append(list.Tokens, &kringv1.Token{Name: t.GetName(), Hash: t.GetHash(), Admin: t.GetAdmin()})
		}
		return list, nil
	})
}
