package backup

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"

	"github.com/kringdb/kring/cmd/internal/backup/target"
	"github.com/kringdb/kring/internal/role"
	"github.com/kringdb/kring/internal/role/restoring"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

type record = kringv1.BackupRecord

var errCut = errors.New("cut off")

// fuse makes every call fail after some have passed, like a killed process. The zero value lets all pass.
type fuse struct {
	mu    sync.Mutex
	armed bool
	left  int
}

func (f *fuse) arm(calls int) { f.armed, f.left = true, calls }

func (f *fuse) pass() error {
	f.left--
	if f.armed && f.left < 0 {
		return errCut
	}
	return nil
}

// memory is a Target.
type memory struct {
	fuse
	files     map[string][]byte
	immutable bool                    // no overwrites, no deletes
	full      func() bool             // nil: never
	reading   func(name string) error // runs before each Get, without the lock; nil: nothing
}

func newMemory() *memory { return &memory{files: map[string][]byte{}} }

func (m *memory) String() string { return "memory" }

func (m *memory) Put(_ context.Context, name string, data []byte) (err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	switch _, exists := m.files[name]; {
	case exists && m.immutable:
		return target.ErrRefused
	case m.full != nil && m.full():
		return target.ErrFull
	}
	if err = m.pass(); err == nil {
		m.files[name] = data
	}
	return err
}

func (m *memory) Get(_ context.Context, name string, offset, length int64) ([]byte, error) {
	if m.reading != nil {
		if err := m.reading(name); err != nil {
			return nil, err
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	b, ok := m.files[name]
	if !ok {
		return nil, fs.ErrNotExist
	}
	return b[min(offset, int64(len(b))):min(offset+length, int64(len(b)))], m.pass()
}

func (m *memory) List(context.Context) (map[string]int64, error) { return m.list("") }

func (m *memory) ListFolder(_ context.Context, folder string) (map[string]int64, error) {
	return m.list(folder + "/")
}

func (m *memory) ListAfter(_ context.Context, folder, prefix, after string) (map[string]int64, error) {
	sizes, err := m.list(strings.TrimPrefix(folder+"/", "/"))
	maps.DeleteFunc(sizes, func(name string, _ int64) bool { return !strings.HasPrefix(name, prefix) || name <= after })
	return sizes, err
}

func (m *memory) list(prefix string) (map[string]int64, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	sizes := map[string]int64{}
	for name, b := range m.files {
		if name, ok := strings.CutPrefix(name, prefix); ok && !strings.Contains(name, "/") {
			sizes[name] = int64(len(b))
		}
	}
	return sizes, m.pass()
}

func (m *memory) Delete(_ context.Context, name string) (err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.immutable {
		return target.ErrRefused
	}
	if err = m.pass(); err == nil {
		delete(m.files, name)
	}
	return err
}

// model is a Cluster with pages of three records. Keys are read from any state that a replaced primary might have.
type model struct {
	fuse
	id       string
	random   *rand.Rand
	logs     []modelLog
	millis   int64
	cuts     []int64                     // the times of all cuts, in the order in which they were taken
	moments  map[int64]map[string]string // the state at each exact position
	notes    map[string]*kringv1.RestoreNote
	newest   int64  // backup in the coordinators' notes
	streamed int64  // the moment of the stream in those notes
	between  func() // runs before each call of a backup, and before keys are restored
	pages    int    // pages of keys
	restored int    // records

	starts []*kringv1.DiskStart // the starts of its only disk, after the first
	logEnd uint64

	run, epoch uint64 // the run and epoch of all primaries
	steady     bool   // only exact positions take time
	noMarks    bool   // like the nodes of an older release

	defaultTTLs []*kringv1.DefaultTTL // nil: its cuts have none, like those of 0.14.0
	beforeFence func()                // runs before the nodes obey a fence; nil: nothing
}

type modelLog struct {
	entries     []modelEntry
	trim, floor uint64
}

type modelEntry struct {
	seq         uint64
	fingerprint uint64
	epoch       uint64
	*record     // nil: a no-op
}

// disks is a snapshot of all disks of a model.
type disks struct {
	logs   []modelLog
	notes  map[string]*kringv1.RestoreNote
	newest int64
	epoch  uint64
	starts []*kringv1.DiskStart
	logEnd uint64
}

func cloneLogs(logs []modelLog) []modelLog {
	logs = slices.Clone(logs)
	for i := range logs {
		logs[i].entries = slices.Clone(logs[i].entries)
	}
	return logs
}

func (m *model) snapshot() disks {
	return disks{cloneLogs(m.logs), maps.Clone(m.notes), m.newest, m.epoch, slices.Clip(m.starts), m.logEnd}
}

// setBack starts the cluster from a snapshot. It then uses the same epochs and sequence numbers again.
func (m *model) setBack(d disks) {
	m.logs, m.notes, m.newest, m.epoch = cloneLogs(d.logs), maps.Clone(d.notes), d.newest, d.epoch
	m.starts, m.logEnd = d.starts, d.logEnd
	m.restart()
}

// recover is kring recover --accept-empty for a partition.
func (m *model) recover(partition int) {
	l := &m.logs[partition]
	*l = modelLog{floor: role.NextLossySeq(l.floor, l.last()) + ring.OverrideGap}
	l.trim = l.floor
	m.failOver()
}

func (m *model) restart() {
	m.run++
	m.starts = append(m.starts, &kringv1.DiskStart{BootCount: uint64(len(m.starts) + 1), StartId: m.run, LogEnd: m.logEnd})
	m.failOver()
}

func (m *model) failOver() {
	m.epoch++
	for i := range m.logs {
		m.append(&m.logs[i], nil)
	}
}

func (m *model) append(l *modelLog, r *record) {
	m.logEnd++
	l.entries = append(l.entries, modelEntry{l.last() + 1, m.random.Uint64() | 1, m.epoch, r})
}

func (l *modelLog) fingerprint(seq uint64) uint64 { return l.entry(seq).fingerprint }

// entry returns the zero value for an entry that the log does not hold.
func (l *modelLog) entry(seq uint64) modelEntry {
	if i := slices.IndexFunc(l.entries, func(e modelEntry) bool { return e.seq == seq }); i >= 0 && seq > l.trim {
		return l.entries[i]
	}
	return modelEntry{}
}

// proves follows the rule of node/internal/backup/mark.go.
func (m *model) proves(l *modelLog, mark *kringv1.BackupMark) bool {
	switch found := l.fingerprint(mark.GetSeq()); {
	case mark == nil || m.noMarks:
		return true
	case mark.Seq > l.last():
		return false
	case found != 0 && mark.Fingerprint != 0:
		return found == mark.Fingerprint
	}
	return mark.Run == m.run && mark.Epoch == m.epoch
}

func (m *model) position(partition uint32, seq uint64) *kringv1.BackupPosition {
	at := &kringv1.BackupPosition{Partition: partition, Seq: seq, SeqFloor: m.logs[partition].floor, Epoch: m.epoch}
	if !m.noMarks {
		at.Run = m.run
	}
	return at
}

func (m *model) NodeStartIDs(context.Context) ([]string, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return []string{fmt.Sprint(m.run)}, nil
}

func newModel(id string, partitions int, seed uint64) *model {
	return &model{
		id: id, random: rand.New(rand.NewPCG(seed, 1)), logs: make([]modelLog, partitions), millis: 1_700_000_000_000,
		moments: map[int64]map[string]string{}, notes: map[string]*kringv1.RestoreNote{}, between: func() {}, run: 1, epoch: 1,
	}
}

func (l *modelLog) last() uint64 {
	if n := len(l.entries); n > 0 {
		return max(l.entries[n-1].seq, l.floor+1)
	}
	return l.floor + 1
}

// changes returns the last entry of each key after since, up to until.
func (l *modelLog) changes(since, until uint64) map[string]modelEntry {
	last := map[string]modelEntry{}
	for _, e := range l.entries {
		if e.record != nil && e.seq > since && e.seq <= until {
			last[string(e.Key)] = e
		}
	}
	return last
}

func (l *modelLog) state(seq uint64) map[string]modelEntry {
	state := l.changes(0, seq)
	maps.DeleteFunc(state, func(_ string, e modelEntry) bool { return e.Kind == kringv1.BackupRecord_KIND_DELETED })
	return state
}

func (m *model) logOf(key []byte) *modelLog {
	return &m.logs[ring.PartitionOf(key, uint32(len(m.logs)))]
}

func (m *model) write(r *record) { m.append(m.logOf(r.Key), r) }

func (m *model) put(key, value string) { m.write(&record{Key: []byte(key), Value: []byte(value)}) }

func (m *model) delete(key string) {
	m.write(&record{Key: []byte(key), Kind: kringv1.BackupRecord_KIND_DELETED})
}

func (m *model) churn(writes int) {
	for range writes {
		if key := fmt.Sprintf("%c/%d", 'a'+m.random.IntN(3), m.random.IntN(15)); m.random.IntN(4) == 0 {
			m.delete(key)
		} else {
			m.put(key, fmt.Sprint(m.random.Uint32()))
		}
	}
}

func (m *model) values() map[string]string {
	all := map[string]string{}
	for _, l := range m.logs {
		for key, e := range l.state(l.last()) {
			all[key] = string(e.Value)
		}
	}
	return all
}

func (m *model) Positions(_ context.Context, exact bool) (*kringv1.BackupPositions, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.between()
	if exact || !m.steady {
		m.millis += 1000
	}
	if exact {
		m.moments[m.millis], m.cuts = m.values(), append(m.cuts, m.millis)
	}
	at := &kringv1.BackupPositions{ClusterId: m.id, UnixMillis: m.millis}
	for prefix, n := range m.notes {
		r := restoring.Range{Prefix: prefix, Open: !n.GetClosed()}
		at.Restoring = []byte(restoring.Set(string(at.Restoring), r))
	}
	if m.defaultTTLs != nil {
		at.DefaultTtls, at.Revision = m.defaultTTLs, new(uint64(1))
	}
	if !m.noMarks {
		starts := append([]*kringv1.DiskStart{{}}, m.starts...)
		at.Disks = []*kringv1.DiskHistory{{Starts: starts, LogEnd: m.logEnd, Copies: 1}}
	}
	for id, l := range m.logs {
		at.Partitions = append(at.Partitions, m.position(uint32(id), l.last()))
	}
	return at, m.pass()
}

func (m *model) ReadPage(_ context.Context, req *kringv1.ReadPageRequest) (resp *kringv1.ReadPageResponse, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.between()
	if m.random.IntN(10) == 0 {
		return &kringv1.ReadPageResponse{Postponed: true}, m.pass()
	}
	l := &m.logs[req.Partition]
	seq := max(req.Until, l.floor+1)
	if seq > l.last() {
		return nil, errCut // a real primary waits for that entry
	}
	if !m.proves(l, req.Mark) {
		return &kringv1.ReadPageResponse{Position: m.position(req.Partition, l.last()), Unproven: true}, m.pass()
	}
	seq += m.random.Uint64N(l.last() - seq + 1)
	found := l.state(seq)
	if req.Log {
		seq = min(req.Since+3, req.Until)
		found = l.changes(req.Since, seq)
	} else {
		m.pages++
	}
	resp = &kringv1.ReadPageResponse{Position: m.position(req.Partition, seq), Trimmed: req.Log && req.Since < l.trim}
	if !m.noMarks {
		resp.Mark = &kringv1.BackupMark{Seq: l.last(), Fingerprint: l.fingerprint(l.last()), Epoch: m.epoch, Run: m.run}
	}
	var page kringv1.BackupRecords
	for _, key := range slices.Sorted(maps.Keys(found)) {
		if key < string(req.From) || resp.Trimmed {
			continue
		}
		resp.More = resp.Count == 3
		if resp.More {
			break
		}
		e := found[key]
		if e.seq <= req.Since {
			e.record = &record{Key: e.Key, Kind: kringv1.BackupRecord_KIND_UNCHANGED}
		}
		page.Records = append(page.Records, e.record)
		resp.Count, resp.FirstKey, resp.LastKey = resp.Count+1, page.Records[0].Key, e.Key
	}
	resp.Records, err = page.MarshalVT()
	return resp, errors.Join(err, m.pass())
}

func (m *model) Cut(ctx context.Context) (*kringv1.BackupPositions, error) {
	return m.Positions(ctx, true)
}

// ReadLogs answers some of the ranges, with at most three entries each.
func (m *model) ReadLogs(_ context.Context, req *kringv1.ReadLogsRequest) (_ *kringv1.LogPages, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.between()
	resp := new(kringv1.LogPages)
	for i, r := range req.Ranges {
		l := &m.logs[r.Partition]
		page := &kringv1.LogPage{Partition: r.Partition, Since: r.Since, Seq: min(r.Since+3, r.Until, l.last()), Run: m.run}
		switch {
		case l.last() < r.MarkSeq || page.Seq == r.Since && r.Since < r.Until:
			return nil, errCut // a real gateway waits for that entry
		case i > 0 && m.random.IntN(3) == 0:
			continue
		case page.Seq > r.Since:
			page.Fingerprint, page.Trimmed = l.fingerprint(page.Seq), r.Since < l.trim
		}
		marked := l.entry(r.MarkSeq)
		page.MarkFingerprint, page.MarkEpoch = marked.fingerprint, marked.epoch
		var records kringv1.BackupRecords
		for _, e := range l.changes(r.Since, page.Seq) {
			records.Records = append(records.Records, e.record)
		}
		if page.Records, err = records.MarshalVT(); err != nil {
			return nil, err
		}
		resp.Pages = append(resp.Pages, page)
	}
	return resp, m.pass()
}

func (m *model) UpdateNotes(_ context.Context, req *kringv1.NoteBackupRequest) (*kringv1.BackupNotes, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	switch err := m.pass(); {
	case err != nil:
		return nil, err
	case req.Forget:
		delete(m.notes, string(req.Restore.ToPrefix))
	case req.Restore != nil:
		req.Restore.Closed = req.CloseRange || m.notes[string(req.Restore.ToPrefix)].GetClosed()
		m.notes[string(req.Restore.ToPrefix)] = req.Restore
	}
	m.newest, m.streamed = max(m.newest, req.BackupUnixMillis), max(m.streamed, req.StreamUnixMillis)
	return &kringv1.BackupNotes{
		ClusterId: m.id, NewestUnixMillis: m.newest, Restores: slices.Collect(maps.Values(m.notes)), Fence: 1,
	}, nil
}

func (m *model) RestoreKeys(_ context.Context, req *kringv1.RestoreKeysRequest) (*kringv1.RestoreKeysResponse, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.between()
	resp, present := new(kringv1.RestoreKeysResponse), m.values()
	for i, r := range req.Records {
		if m.random.IntN(10) == 0 {
			resp.Postponed = append(resp.Postponed, uint32(i))
			continue
		}
		_, exists := present[string(r.Key)]
		m.restored++
		if exists && (req.DryRun || !req.Overwrite) {
			resp.Existed++
		} else if !req.DryRun {
			m.write(r)
		}
	}
	return resp, m.pass()
}

func (m *model) RaiseVersions(_ context.Context, req *kringv1.RaiseVersionsRequest) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, p := range req.Partitions {
		m.logs[p.Partition].floor = max(req.Above, p.Seq) + ring.OverrideGap
	}
	return m.pass()
}

func (m *model) HasKeys(_ context.Context, prefix []byte) (bool, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(below(m.values(), string(prefix))) > 0, m.pass()
}

func (m *model) HasKeysAfterFence(ctx context.Context, prefix []byte, _ uint64) (bool, error) {
	if m.beforeFence != nil {
		m.beforeFence()
	}
	return m.HasKeys(ctx, prefix)
}

func below(all map[string]string, prefix string) map[string]string {
	all = maps.Clone(all)
	maps.DeleteFunc(all, func(key, _ string) bool { return !strings.HasPrefix(key, prefix) })
	return all
}
