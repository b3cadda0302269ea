package standby

import (
	"context"
	"crypto/sha256"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/backup"
	"github.com/kringdb/kring/cmd/internal/backup/archive"
	"github.com/kringdb/kring/cmd/internal/backup/readback"
	"github.com/kringdb/kring/coordinator/state"
	"github.com/kringdb/kring/coordinator/state/statetest"
	"github.com/kringdb/kring/internal/backoff"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// world has some clusters, their targets, and the real commands that run against them, on virtual time.
type world struct {
	t       *testing.T
	running sync.WaitGroup

	mu      sync.Mutex
	random  *rand.Rand
	failing int // one in so many calls of a flaky process fails; 0: none
	millis  int64
	moments map[int64]map[string]string // the keys at each cut of a cluster that is no standby
	owners  map[string]*site            // the owner of each version of a key
	writes  int
	diary   []string
}

func newWorld(t *testing.T, seed uint64) *world {
	return &world{t: t, random: rand.New(rand.NewPCG(seed, 1)), moments: map[int64]map[string]string{}, owners: map[string]*site{}}
}

var compressed sync.Once

// compressOnce writes and reads a backup on real time. The shared compressors have channels, which must belong to no virtual time.
func compressOnce(t *testing.T) {
	p := &process{site: newWorld(t, 0).newSite("first", 1, ring.NewestLevel)}
	o, to := p.common("backup"), reached{p.target, p}
	_, err := backup.Take(t.Context(), p, to, backup.TakeOptions{RunOptions: o})
	require.NoError(t, err)
	_, err = readback.Verify(t.Context(), to, o)
	require.NoError(t, err)
}

// inWorld runs a test on virtual time. If it fails, it shows what has happened.
func inWorld(t *testing.T, seed uint64, test func(*world)) {
	compressed.Do(func() { compressOnce(t) })
	synctest.Test(t, func(t *testing.T) {
		// The IDs of folders rise within a process, and pruning reads their times.
		pass(time.Until(archive.Folder{ID: archive.NewFolderID()}.StartTime()))
		w := newWorld(t, seed)
		t.Cleanup(func() {
			w.running.Wait()
			if t.Failed() {
				t.Logf("seed %d:\n%s", seed, strings.Join(w.diary, "\n"))
			}
		})
		test(w)
	})
}

func (w *world) locked(do func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	do()
}

func (w *world) notef(format string, args ...any) {
	w.diary = append(w.diary, time.Now().UTC().Format("04:05.000 ")+fmt.Sprintf(format, args...))
}

func (w *world) failf(format string, args ...any) {
	w.notef("WRONG: "+format, args...)
	w.t.Errorf(format, args...)
}

// said returns everything that the commands have said.
func (w *world) said() (text string) {
	w.locked(func() { text = strings.Join(w.diary, "\n") })
	return text
}

func (w *world) newSite(id string, partitions int, level uint32) *site {
	scribe := statetest.New(w.t)
	scribe.Must(statetest.MintCommand(1, 1, 1))
	scribe.Must(statetest.RegisterCommand("", statetest.Member(1)))
	scribe.Must(statetest.FormCommand(w.t, scribe.State.Table))
	scribe.Must(state.RaiseLevelTo(level))
	s := &site{world: w, id: id, state: scribe.State, index: 1000, logs: make([]partitionLog, partitions), run: 1}
	s.target = &bucket{name: id + "-target", files: map[string][]byte{}}
	w.locked(s.restart)
	return s
}

// churn is a client's transaction. It returns false if the nodes refuse it.
func (s *site) churn() bool {
	if s.obeyed.Closed() {
		return false
	}
	for range 1 + s.random.IntN(3) {
		s.writes++
		s.store(&record{Key: fmt.Append(nil, s.random.IntN(12)), Value: fmt.Append(nil, s.writes)})
		s.store(&record{Key: fmt.Append(nil, s.random.IntN(24)), Kind: kringv1.BackupRecord_KIND_DELETED})
	}
	if s.obeyed.Promoted {
		s.clientKeys = s.values()
	}
	return true
}

func (s *site) write() { s.locked(func() { require.True(s.t, s.churn()) }) }

func (s *site) has() (keys map[string]string) {
	s.locked(func() { keys = s.values() })
	return keys
}

func token(name, secret string) *kringv1.Token {
	hash := sha256.Sum256([]byte(secret))
	return &kringv1.Token{Name: name, Hash: hash[:], Admin: true}
}

func (s *site) setToken(name string, t *kringv1.Token) {
	s.locked(func() { require.NoError(s.t, s.decide(state.SetToken(name, t))) })
}

func (s *site) tokens() (names []string) {
	for _, t := range s.state.Access.GetTokens() {
		names = append(names, t.GetName())
	}
	return names
}

// job is a command that runs.
type job struct {
	*process
	cancel func()
	wait   func() error
}

func (s *site) start(p *process, command func(context.Context) error) *job {
	ctx, cancel := context.WithCancel(s.t.Context())
	ended := make(chan error, 1)
	s.running.Go(func() { ended <- command(ctx) })
	return &job{p, cancel, sync.OnceValue(func() error { return <-ended })}
}

// kill does not wait for the end. j may be nil.
func (j *job) kill() {
	if j != nil {
		j.dead.Store(true)
		j.cancel()
	}
}

func (p *process) common(name string) archive.RunOptions {
	return archive.RunOptions{Parallel: 2, Progress: func(string, int64, int64) {}, Notify: func(text string) {
		if !p.dead.Load() {
			p.locked(func() { p.notef("%s of %s: %s", name, p.id, text) })
		}
	}}
}

// supervised starts a command again after a failure, as systemd does.
func supervised(say func(string), command func(context.Context) error) func(context.Context) error {
	return func(ctx context.Context) error {
		for {
			err := command(ctx)
			if err == nil || !backoff.Sleep(ctx, 5*time.Second) {
				return err
			}
			say("starts again after: " + err.Error())
		}
	}
}

func (s *site) startBackup(keep backup.Retention, every time.Duration, reader bool) *job {
	p := &process{site: s, reader: reader}
	o := backup.ContinuousOptions{
		TakeOptions:    backup.TakeOptions{RunOptions: p.common("backup"), Keep: keep, Control: control{p: p}},
		BackupInterval: every, OnBegin: func(string) {}, OnBackupDone: func(*backup.TakeResult, time.Duration) {},
	}
	return s.start(p, supervised(o.Notify, func(ctx context.Context) error { return backup.Continuous(ctx, p, reached{s.target, p}, o) }))
}

func (p *process) options(name string, from *bucket) (Source, Options) {
	o := Options{RunOptions: p.common(name), Target: from.name, Timeout: time.Minute}
	return readback.NewTail(reached{from, p}, o.RunOptions), o
}

func (s *site) follow(ctx context.Context, p *process, from *bucket) error {
	source, o := p.options("applier", from)
	return Follow(ctx, p, source, o)
}

func (s *site) startApplier(from *bucket) *job {
	p := &process{site: s, flaky: true}
	return s.start(p, func(ctx context.Context) error { return s.follow(ctx, p, from) })
}

func (s *site) startPromotion(from *bucket, o PromoteOptions, result **PromoteResult) *job {
	p := &process{site: s, flaky: true}
	return s.start(p, func(ctx context.Context) (err error) {
		var source Source
		source, o.Options = p.options("promotion", from)
		o.Control = control{p: p}
		*result, err = Promote(ctx, p, source, o)
		return err
	})
}

func (s *site) promote(from *bucket, o PromoteOptions) (result *PromoteResult, err error) {
	err = s.startPromotion(from, o, &result).wait()
	return result, err
}

func pass(d time.Duration) { <-time.After(d) }

// bucket is a target in memory.
type bucket struct {
	name string

	mu       sync.Mutex
	files    map[string][]byte
	down     bool
	listings map[*process]int
}

func (b *bucket) copy() *bucket {
	b.mu.Lock()
	defer b.mu.Unlock()
	return &bucket{name: b.name + "-copy", files: maps.Clone(b.files)}
}

func (b *bucket) change(do func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	do()
}

// reached is a bucket as one process reaches it.
type reached struct {
	*bucket
	by *process
}

func (r reached) use(do func() error) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.down || r.by.dead.Load() {
		return errCut
	}
	return do()
}

func (r reached) String() string { return r.name }

func (r reached) Put(_ context.Context, name string, data []byte) error {
	return r.use(func() error { r.files[name] = data; return nil })
}

func (r reached) Delete(_ context.Context, name string) error {
	return r.use(func() error { delete(r.files, name); return nil })
}

func (r reached) Get(_ context.Context, name string, offset, length int64) (data []byte, _ error) {
	err := r.use(func() error {
		b, ok := r.files[name]
		if !ok {
			return fs.ErrNotExist
		}
		data = b[min(offset, int64(len(b))):min(offset+length, int64(len(b)))]
		return nil
	})
	return data, err
}

func (r reached) List(ctx context.Context) (map[string]int64, error) {
	return r.ListAfter(ctx, "", "", "")
}

func (r reached) ListFolder(ctx context.Context, folder string) (map[string]int64, error) {
	return r.ListAfter(ctx, folder, "", "")
}

func (r reached) ListAfter(_ context.Context, folder, prefix, after string) (map[string]int64, error) {
	sizes, dir := map[string]int64{}, strings.TrimPrefix(folder+"/", "/")
	return sizes, r.use(func() error {
		if r.listings != nil {
			r.listings[r.by]++
		}
		for name, b := range r.files {
			if name, ok := strings.CutPrefix(name, dir); ok && strings.HasPrefix(name, prefix) && name > after && !strings.Contains(name, "/") {
				sizes[name] = int64(len(b))
			}
		}
		return nil
	})
}
