//go:build sim

package sim

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"strings"
	"sync/atomic"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kringdb/kring/cmd/internal/identity"
	"github.com/kringdb/kring/cmd/internal/member"
	"github.com/kringdb/kring/node"
	"github.com/kringdb/kring/node/store"
)

const (
	grpcPort, raftPort, gossipPort, metricsPort, httpPort, redisPort = 7100, 7101, 7102, 7103, 8080, 6379

	restartAfter = time.Second      // as a supervisor does
	stopWithin   = 30 * time.Second // what the manual asks a supervisor to allow
)

// server is a machine with one member and its supervisor. The simulation knows the truth about it.
type server struct {
	*machine
	cluster *cluster
	id      string
	role    identity.Role
	zone    string
	joins   bool       // a coordinator that forms no cluster
	dir     string     // real files
	files   *vfs.MemFS // a node's data
	store   string     // its ID when the cluster was last whole; empty: the disk is new
	flipped bool       // the node may find a flipped bit at any later time

	run    *run      // nil: no process runs
	wanted bool      // the supervisor restarts it
	since  time.Time // when the last process began or ended
	mayEnd int       // how many reasons its process has to end on its own

	// Emptied since the cluster was last whole; after a removal, its empty directory would join as a new node.
	emptied   bool
	twinned   bool      // a second process may have replaced its directory
	busy      bool      // a fault or a recovery controls its process
	troubles  int       // faults that it has now
	calmSince time.Time // when the last one ended

	arrives, drains, leaves bool // set by the operator's commands
}

// run is one process of a member.
type run struct {
	*process
	member atomic.Pointer[member.Member] // nil while it opens
	stop   context.CancelFunc
	ended  chan struct{}
}

func (s *server) String() string { return s.cluster.prefix + s.id }

func (s *server) address(port uint16) string { return netip.AddrPortFrom(s.ip, port).String() }

// calmFor reports whether the member has run for d, without any fault.
func (s *server) calmFor(d time.Duration) bool {
	return s.run != nil && s.troubles == 0 && time.Since(s.calmSince) >= d && time.Since(s.since) >= d
}

func (s *server) deadFor(d time.Duration) bool { return s.run == nil && time.Since(s.since) >= d }

// trouble records a fault of the server, until end is called.
func (s *server) trouble() (end func()) {
	s.troubles++
	return func() { s.troubles, s.calmSince = s.troubles-1, time.Now() }
}

// emptyDisk gives a stopped member a new disk.
func (s *server) emptyDisk() {
	s.dir, s.files, s.store = need(os.MkdirTemp(s.cluster.dir, s.id+"-")), vfs.NewCrashableMem(), ""
	if s.cluster.shape.Measured { // the other kind copies a whole file at each sync
		s.files = vfs.NewMem()
	}
}

// start starts the member, and keeps it running. It does not wait.
func (s *server) start() {
	s.wanted = true
	if s.run != nil {
		return
	}
	ctx, stop := context.WithCancel(context.Background())
	r := &run{process: s.cluster.newProcess(s.String(), s.machine), stop: stop, ended: make(chan struct{})}
	s.run, s.since = r, time.Now()
	open := s.opener(r.process)
	r.spawn(func() {
		m, err := open()
		if err == nil {
			r.member.Store(m)
			err = m.Run(ctx)
		}
		s.cluster.beside(func() { s.exited(r, err, ctx.Err() != nil) })
	})
}

func (s *server) exited(r *run, err error, asked bool) {
	if s.run != r {
		return
	}
	s.cluster.say("%s has ended: %v", s, err)
	if s.twinned && !s.leaves && strings.Contains(fmt.Sprint(err), "until another one replaced it") { // the operator follows that message
		s.end(allKept)
		s.cluster.refill(s)
		return
	}
	needed := s.cluster.damaged && strings.Contains(fmt.Sprint(err), "holds the last living copy") // it starts once the other copy is back
	s.cluster.check(safety, needed || s.mayEnd > 0 || s.leaves || asked && err == nil, "%s has ended without a cause: %v", s, err)
	s.end(allKept)
	s.cluster.sleep(restartAfter)
	if removed := s.leaves && strings.Contains(fmt.Sprint(err), "was removed"); s.wanted && !removed {
		s.start()
	}
}

const allKept = 100

// end ends the process. Of the unsynced data, keptPercent stays.
func (s *server) end(keptPercent int) {
	r := s.run
	if r == nil {
		return
	}
	synctest.Wait() // no write to a real file is in progress
	r.dead.Store(true)
	r.End()
	s.run, s.since = nil, time.Now()
	switch {
	case s.role == identity.Coordinator:
		s.dir = s.copyOfDir()
		r.unsaved.lose(s.dir, keptPercent, s.cluster.random)
	case keptPercent < allKept:
		s.files = s.files.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: keptPercent, RNG: s.cluster.random})
	}
	close(r.ended)
	r.spawn(func() {
		defer r.stop()
		if m := r.member.Load(); m != nil {
			if err := m.Crash(); err != nil {
				s.cluster.logs.write(fmt.Sprintln("ending", s, err))
			}
		}
	})
}

func (s *server) copyOfDir() string {
	dir := need(os.MkdirTemp(s.cluster.dir, s.id+"-"))
	must(os.CopyFS(dir, os.DirFS(s.dir)))
	return dir
}

// kill is SIGKILL: the kernel closes the sockets, and keeps the unsynced data.
func (s *server) kill() {
	s.wanted = false
	s.end(allKept)
}

// cutPower loses unsynced data. The machine answers nothing until powerOn is called.
func (s *server) cutPower() (powerOn func()) {
	s.wanted = false
	powerOn = s.cluster.network.Isolate(s.ip)
	s.end(pick(s.cluster.world, 0, 0, s.cluster.random.IntN(allKept)))
	return powerOn
}

// stop is SIGTERM, and waits for the end of the process.
func (s *server) stop() {
	s.wanted = false
	r := s.run
	if r == nil {
		return
	}
	r.stop()
	s.cluster.outside(func() {
		select {
		case <-r.ended:
		case <-time.After(stopWithin):
		}
	})
	s.cluster.check(progress, s.run != r, "%s has not stopped within %v", s, stopWithin)
}

// opener returns what `kring ROLE` does with the server's present settings.
func (s *server) opener(p *process) func() (*member.Member, error) {
	c := s.cluster
	common := member.CommonConfig{
		ID: s.id, ClusterName: clusterName, Gossip: s.address(gossipPort), Join: c.join, MemoryBytes: 256 << 20,
		Logger: slog.New(logHandler{logs: c.logs, member: s.String(), process: p, history: &c.history, unseen: &c.unseen}),
	}
	token := ""
	if c.security != nil {
		common.Security.File, token = need(identity.Open(c.security.file(s.role), s.role, clusterName, common.Logger)), c.security.token
	}
	switch s.role {
	case identity.Coordinator:
		p.raftEntries = c.shape.RaftEntries
		config := member.CoordinatorConfig{
			CommonConfig: common, Data: s.dir, Listen: s.address(grpcPort), Raft: s.address(raftPort), DiskFault: p.logFault, MinDiskFree: 2 * diskReserve,
			BootstrapCoordinators: c.shape.Coordinators, BootstrapNodes: c.shape.Nodes, BootstrapToken: token, OutAfter: c.shape.OutAfter,
			Partitions: c.shape.Partitions, Replicas: c.shape.Replicas, MinInSync: c.shape.MinInSync, GroupSize: c.shape.GroupSize,
			Metrics: s.address(metricsPort),
		}
		if c.shape.Level != 0 {
			config.BootstrapLevel = new(c.shape.Level)
		}
		if s.joins {
			config.BootstrapCoordinators = 0
		}
		return func() (*member.Member, error) { return member.NewCoordinator(config) }
	case identity.Node:
		config := member.NodeConfig{
			CommonConfig: common, Data: s.dir, Listen: s.address(grpcPort), Zone: s.zone, FS: p.nodeFiles(s.files), StoreSizes: c.shape.storeSizes,
			Metrics: s.address(metricsPort),
			History: c.shape.History,
			Clock: func() node.Time {
				p.awaitResume()
				return node.Time(time.Since(c.began)) + 1
			},
		}
		if c.shape.Measured {
			config.MemoryBytes, config.StoreSizes = 2<<30, measuredSizes
			config.FS = slowLog{countingFS{config.FS, &s.disk}, &s.disk}
		}
		if c.shape.SmallCache {
			config.StoreSizes = growthSizes
		}
		if c.shape.DefaultSizes {
			config.StoreSizes = nil
		}
		return func() (*member.Member, error) { return member.NewNode(config) }
	default:
		common.MemoryBytes = cmp.Or(c.shape.GatewayMemory, common.MemoryBytes)
		config := member.GatewayConfig{CommonConfig: common, HTTP: member.HTTP{
			Listen: s.address(httpPort), Redis: member.Redis{Listen: s.address(redisPort)}, Zone: s.zone,
			MaxValueBytes: c.shape.MaxValueBytes,
		}}
		return func() (*member.Member, error) { return member.NewGateway(config) }
	}
}

// spaceUnit stands for one MiB in the limits of disk space that the manual names, so that a short run can fill a disk.
const spaceUnit, diskReserve = 16 << 10, 128 * spaceUnit

// smallFiles makes a store flush and compact within a short run. The disk in memory copies a whole file at each sync.
func smallFiles(o *store.Options) {
	o.SegmentBytes, o.MemTableBytes, o.FlushBytes = 64<<10, 256<<10, 128<<10
	o.ReserveBytes, o.RetainBytes = diskReserve, 64*spaceUnit
}

// leaveFree lets other programs fill a node's disk, but for so many bytes.
func (s *server) leaveFree(bytes int64) { s.disk.taken.Store(diskBytes - bytesIn(s.files) - bytes) }
