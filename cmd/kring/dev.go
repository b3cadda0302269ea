package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/cmd/internal/local"
	"github.com/kringdb/kring/cmd/internal/logging"
	"github.com/kringdb/kring/cmd/internal/member"
	"github.com/kringdb/kring/cmd/internal/resources"
	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/cmd/internal/sample"
	"github.com/kringdb/kring/cmd/internal/service"
	"github.com/kringdb/kring/internal/datadir"
	"github.com/kringdb/kring/ring/client"
)

const devHelp = `Run a whole cluster on this machine until Ctrl-C: by default one coordinator, three nodes and one gateway in this
process. They use real sockets, gossip and disks, on loopback.

The dashboard at --http adds, removes, kills, starts and slows down nodes, and runs sample traffic. 'kring dev add',
'kring dev kill', 'kring dev start' and 'kring dev slow' do the same from a terminal. With --processes, each member is a
process of its own, and a kill is a SIGKILL. In one process, a killed member only falls silent.

--demo starts the sample traffic at once, and implies --processes. The traffic loads 100 MB below the prefix sample/. Then
it reads and writes at a steady rate, and checks every acknowledged write.

With --data, the cluster stays in that directory and continues from there next time. You may move the directory while the
cluster is stopped. Without --data, it uses a temporary directory, which is removed at the end.

With --redis, the first gateway also serves Redis's protocol, and allows FLUSHALL. The command prints a line for redis-cli.

With --secure, members encrypt their connections, and requests need a token. The command prints how to use it.`

const devExamples = `  kring dev --demo
  kring dev --redis 127.0.0.1:6379
  kring dev --max-value-bytes 16M
  kring dev --nodes 5 --coordinators 3 --gateways 2 --data ./cluster
  kring dev --processes              and, in another terminal: kring dev kill n2`

// How long kring dev waits for the cluster before it prints what is missing, and how often it repeats that.
const (
	firstReminderDelay = 5 * time.Second
	reminderInterval   = 30 * time.Second
)

// devFlags are the flags of kring dev.
type devFlags struct {
	nodes, coordinators, gateways int
	partitions                    uint32
	data, http                    string
	processes, secure, insecure   bool
	demo                          bool
	gateway                       member.HTTP  // only the settings of registerRequestFlags
	redis                         member.Redis // the ports of the first gateway
	log                           logFlags
	audit                         auditFlag
}

func newDev() *cobra.Command {
	flags := devFlags{redis: member.Redis{AllowFlush: true}}
	cmd := &cobra.Command{
		Use:     "dev",
		Short:   "Run a whole cluster on this machine",
		Long:    devHelp,
		Example: devExamples,
		Args:    cli.RangeArgs(0, 0, "no arguments"),
		RunE:    func(cmd *cobra.Command, _ []string) error { return runDev(cmd, &flags) },
	}
	f := cmd.Flags()
	f.IntVar(&flags.nodes, "nodes", 3, "storage nodes; fewer than 3 keep as many copies as there are nodes")
	f.IntVar(&flags.coordinators, "coordinators", 1, "coordinators: 1, 3 or 5")
	f.IntVar(&flags.gateways, "gateways", 1, "gateways; the first is at --http")
	f.Uint32Var(&flags.partitions, "partitions", 0, "number of partitions of a new cluster; 0: 1024")
	f.StringVar(&flags.data, "data", "", "directory of the cluster; empty: a temporary one")
	f.StringVar(&flags.http, "http", gatewayHTTP, "IP:PORT of the first gateway; port 0: a free one")
	f.BoolVar(&flags.insecure, "insecure", false, "allow other machines to use --http and --redis, which are not encrypted: you trust the network")
	f.BoolVar(&flags.processes, "processes", false, "run each member as a process of its own")
	f.BoolVar(&flags.secure, "secure", false, "encrypt all connections, and require tokens")
	f.BoolVar(&flags.demo, "demo", false, "start with sample traffic, and with --processes")
	registerRequestFlags(f, &flags.gateway)
	registerRedisFlags(f, &flags.redis)
	flags.audit.register(f)
	flags.log.register(cmd, "error")
	cmd.AddCommand(newDevAdd(), newDevMemberCommand(local.ActionKill, "killed", "Kill a member as a crash would", devKillHelp),
		newDevMemberCommand(local.ActionStart, "started", "Start a member that was killed", devStartHelp),
		newDevMemberCommand(local.ActionSlow, "made slow", "Make a node slow", devSlowHelp),
		newDevMemberCommand(local.ActionHeal, "healed", "End the slowness of a node", devHealHelp))
	return cmd
}

func runDev(cmd *cobra.Command, flags *devFlags) (err error) {
	logger, err := flags.log.logger(cmd)
	if err != nil {
		return err
	}
	if err := flags.checkAndApplyDefaults(cmd); err != nil {
		return err
	}
	began := time.Now()
	cmd.SetOut(logging.NewWriter(cmd.OutOrStdout(), nil)) // a paused terminal does not stop the cluster
	defer cli.CloseOutput(cmd.OutOrStdout())
	limit := stopTimeout
	if flags.processes {
		limit *= 2 // the processes stop role by role, and those that hang are killed
	}
	ctx, stop := service.SignalContextWithGrace(cmd.Context(), limit)
	defer stop()
	datadir.CreatePrivately()
	dir, temporary, err := devDir(flags.data)
	if err != nil {
		return err
	}
	if temporary {
		defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	}
	if err := checkNotRunning(dir); err != nil {
		return err
	}
	t, created, err := devTopology(cmd, flags, dir)
	if err != nil {
		return err
	}
	if err := checkHTTP(t, flags.insecure); err != nil {
		return err
	}
	if err := assignRedisPorts(t, flags, t.Identities != "" || flags.secure && created); err != nil {
		return err
	}
	if flags.secure && created {
		if err := secureTopology(t, dir); err != nil {
			return err
		}
	}
	if err := t.Save(dir); err != nil {
		return err
	}
	for _, node := range t.MembersWithRole(local.Node) { // in this process, they do not see the real file system
		datadir.MakePrivate(node.Data, logger)
	}
	d := &devSession{
		cmd: cmd, flags: flags, dir: dir, temporary: temporary, startTime: began, readyCh: make(chan struct{}),
		cluster: local.New(t, devRunner(cmd, flags, dir, t, logger)),
	}
	return d.run(ctx, logger)
}

// checkAndApplyDefaults checks the flags, and applies what one implies for another.
func (f *devFlags) checkAndApplyDefaults(cmd *cobra.Command) error {
	if err := service.CheckAddress(f.http, f.insecure); err != nil {
		return exit.With(exit.Usage, fmt.Errorf("--http: %w", err))
	}
	if size := f.gateway.MaxValueBytes; size < 1 || size > maxValueBytes {
		return exit.Usagef("--max-value-bytes is %d: use 1 to %dM", size, maxValueBytes>>20)
	}
	if f.demo && !cmd.Flags().Changed("processes") {
		f.processes = true
	}
	return nil
}

const maxValueBytes = client.MaxValueBytes

// checkHTTP checks that the first gateway's address, which users know, is free before any member starts. It replaces
// port 0 with a free port.
func checkHTTP(t *local.Topology, insecure bool) error {
	gateway := t.FirstWithRole(local.Gateway)
	l, err := service.Listen(gateway.HTTP, insecure)
	if err != nil {
		return fmt.Errorf("gateway %s: %w; choose another address with --http, port 0 for a free one", gateway.ID, err)
	}
	gateway.HTTP = l.Addr().String()
	return l.Close()
}

// devDir creates the cluster's directory if it is missing, and returns its absolute path.
func devDir(data string) (dir string, temporary bool, err error) {
	if data == "" {
		dir, err = os.MkdirTemp("", "kring-dev-")
		return dir, true, err
	}
	if dir, err = filepath.Abs(data); err != nil {
		return "", false, err
	}
	return dir, false, os.MkdirAll(dir, 0o700)
}

// devTopology returns the cluster that is kept in dir, or else a new one as the flags describe it. It writes nothing.
func devTopology(cmd *cobra.Command, flags *devFlags, dir string) (_ *local.Topology, created bool, err error) {
	t, err := local.LoadTopology(dir)
	if err != nil {
		return nil, false, err
	}
	if t == nil {
		t, err = local.NewTopology(local.TopologySpec{
			Dir: dir, Coordinators: flags.coordinators, Nodes: flags.nodes, Gateways: flags.gateways, HTTP: flags.http,
			Partitions: flags.partitions,
		})
		if err != nil {
			return nil, false, exit.With(exit.Usage, err)
		}
		return t, true, nil
	}
	for flag, role := range map[string]local.Role{
		"coordinators": local.Coordinator, "nodes": local.Node, "gateways": local.Gateway,
	} {
		have := len(t.MembersWithRole(role))
		asked, err := cmd.Flags().GetInt(flag)
		if err != nil {
			return nil, false, err
		}
		if cmd.Flags().Changed(flag) && asked != have && (role != local.Node || asked != t.Founders) {
			return nil, false, exit.Usagef("%s holds a cluster with %d %ss: leave out --%s or name another directory", dir, have, role, flag)
		}
	}
	if cmd.Flags().Changed("http") {
		t.FirstWithRole(local.Gateway).HTTP = flags.http
	}
	return t, false, nil
}

func devRunner(cmd *cobra.Command, flags *devFlags, dir string, t *local.Topology, logger *slog.Logger) local.Runner {
	gateways := flags.gateway
	if socket, err := local.DevSocket(os.Getpid()); err == nil { // startControlServer reports the error
		gateways.DevSocket = socket
	}
	if !flags.processes {
		if os.Getenv("GOMAXPROCS") == "" {
			runtime.GOMAXPROCS(resources.MaxProcsFor(len(t.MembersWithRole(local.Node))))
		}
		resources.TuneGC(0)
		return local.InProcess{
			Logger: logger, Version: versionName(), Settings: processOf(cmd).Settings, MemoryBytes: resources.MemoryLimit(), Gateways: gateways,
			AuditWrites: flags.audit.prefixes(),
		}
	}
	binary, err := os.Executable()
	if err != nil {
		binary = os.Args[0]
	}
	return local.Processes{
		Binary: binary, LogDir: filepath.Join(dir, "logs"), Env: resources.SharedMachineEnv(len(t.Members)),
		AdaptCommand: func(m local.Member, c *local.Command) {
			if m.Role == local.Gateway {
				c.Args = append(c.Args, requestArgs(&gateways)...)
			}
			if m.Role != local.Coordinator {
				c.Args = append(c.Args, flags.audit.args()...)
			}
		},
	}
}

// devSession is a running `kring dev`.
type devSession struct {
	cmd       *cobra.Command
	flags     *devFlags
	dir       string
	temporary bool
	startTime time.Time
	cluster   *local.Cluster
	readyCh   chan struct{} // closed when the cluster has been healthy once

	mu       sync.Mutex
	traffic  *sample.Traffic // nil: it has never run
	client   *rest.Client    // sends the traffic
	stopping bool
}

// run starts all members, watches them until ctx ends, and stops them.
func (d *devSession) run(ctx context.Context, logger *slog.Logger) (err error) {
	publish, endControl := d.startControlServer(logger)
	defer func() { err = errors.Join(err, endControl()) }()
	d.printTopology()
	if err := d.cluster.StartAll(); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, d.cluster.Close()) }()
	defer d.endTraffic()
	publish()
	waiting, cancel := context.WithCancel(ctx)
	reported := make(chan struct{})
	go func() { defer close(reported); d.announceWhenReady(waiting) }()
	defer func() { cancel(); <-reported }()
	return d.watchMembers(ctx, publish)
}

// announceWhenReady waits without a limit until the cluster is ready, and prints that. Until then, it prints what is missing.
func (d *devSession) announceWhenReady(ctx context.Context) {
	if err := d.authorize(ctx); err != nil && ctx.Err() == nil {
		d.printf("The first token could not be created: %v\n", err)
	}
	for timeout := firstReminderDelay; ctx.Err() == nil; timeout = reminderInterval {
		if d.awaitReady(ctx, timeout) {
			close(d.readyCh)
			if d.flags.demo {
				if err := d.Traffic(true); err != nil {
					d.printf("The sample traffic does not start: %v\n", err)
				}
			}
			d.printReady()
			return
		}
	}
}

// awaitReady reports whether the cluster becomes ready within timeout. If not, it prints why and returns only after
// all of that time.
func (d *devSession) awaitReady(parent context.Context, timeout time.Duration) bool {
	ctx, cancel := context.WithTimeout(parent, timeout)
	defer cancel()
	err := d.cluster.WaitHealthy(ctx)
	if err == nil {
		return true
	}
	if parent.Err() == nil {
		d.printf("Not ready after %.0f s, still waiting: %s\n", time.Since(d.startTime).Seconds(), strings.ReplaceAll(err.Error(), "\n", "; "))
	}
	<-ctx.Done() // WaitHealthy returns early if a member ends
	return false
}

// startControlServer accepts orders from the dashboard and from commands until the caller calls end. After a change of the members
// that no order has made, the caller calls publish.
func (d *devSession) startControlServer(logger *slog.Logger) (publish func(), end func() error) {
	server, err := local.NewDevServer(local.DevState{
		Pid: os.Getpid(), Data: d.dir, Address: d.address(), Processes: d.flags.processes,
	}, d)
	if err != nil {
		logger.Error("the dashboard and the commands of kring dev cannot change this cluster", "error", err)
		return func() {}, func() error { return nil }
	}
	publish = func() {
		if err := server.SaveState(); err != nil {
			logger.Error("the state file of kring dev is out of date", "error", err)
		}
	}
	ended := make(chan error, 1)
	ctx, cancel := context.WithCancel(context.Background())
	go func() { ended <- server.Run(ctx) }()
	return publish, func() error {
		cancel()
		return <-ended
	}
}

// watchMembers prints which members have ended, until ctx ends. If all members run in this process, it returns an error when
// one fails. Members that are processes can be started again.
func (d *devSession) watchMembers(ctx context.Context, publish func()) error {
	ticker := time.NewTicker(200 * time.Millisecond)
	defer ticker.Stop()
	reported := make(map[string]local.Handle)
	for {
		select {
		case <-ctx.Done():
			d.printf("\nStopping.\n")
			return nil
		case <-ticker.C:
		}
		for _, m := range d.cluster.Topology().Members {
			h := d.cluster.Handle(m.ID)
			if h == nil || reported[m.ID] == h || d.cluster.Running(m.ID) {
				continue
			}
			reported[m.ID] = h
			if err := d.handleMemberExit(ctx, &m, h.Err()); err != nil {
				return err
			}
			publish()
		}
	}
}

// handleMemberExit prints that a member has ended. failure is nil if it was killed. A node that the cluster has removed ends automatically.
func (d *devSession) handleMemberExit(ctx context.Context, m *local.Member, failure error) error {
	switch {
	case failure == nil:
		d.printf("%s is dead. Bring it back: %s dev start %s\n", m.ID, cli.ProgramName(), m.ID)
	case m.Role == local.Node && d.wasRemoved(ctx, m.ID):
		if err := d.cluster.ForgetNode(d.dir, m.ID); err != nil {
			d.printf("%s is removed, but stays in the cluster's directory: %v\n", m.ID, err)
			break
		}
		d.printf("%s is removed, and its directory is deleted.\n", m.ID)
	case d.flags.processes:
		d.printf("%s ended unexpectedly: %v\nStart it again: %s dev start %s\n", m.ID, failure, cli.ProgramName(), m.ID)
	default:
		return fmt.Errorf("%s ended: %w", m.ID, failure)
	}
	return nil
}

// checkNotRunning returns an error if another kring dev of this user runs the cluster in dir.
func checkNotRunning(dir string) error {
	states, err := local.RunningDevs()
	if err != nil {
		return nil //nolint:nilerr // the members lock their directories
	}
	for i := range states {
		if states[i].Data == dir {
			return fmt.Errorf("the cluster in %s is running already, at %s: use it, end it with Ctrl-C in its terminal, or name another --data",
				dir, states[i].Address)
		}
	}
	return nil
}
