package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/kringdb/kring/cmd/internal/cli"
	"github.com/kringdb/kring/cmd/internal/config"
	"github.com/kringdb/kring/cmd/internal/diagnosis"
	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/cmd/internal/identity"
	"github.com/kringdb/kring/cmd/internal/logging"
	"github.com/kringdb/kring/cmd/internal/member"
	"github.com/kringdb/kring/cmd/internal/resources"
	"github.com/kringdb/kring/cmd/internal/service"
	"github.com/kringdb/kring/internal/datadir"
)

// Default addresses. Each role has its own range of ports, so that one member of each role runs on a machine without
// flags for ports.
const (
	coordinatorGossip  = "127.0.0.1:7102"
	coordinatorMetrics = "127.0.0.1:7103"
	nodeListen         = "127.0.0.1:7200"
	nodeGossip         = "127.0.0.1:7202"
	nodeMetrics        = "127.0.0.1:7203"
	gatewayGossip      = "127.0.0.1:7302"
	gatewayHTTP        = "127.0.0.1:8080"
)

// memberFlags are the flags of every command that runs a member.
type memberFlags struct {
	id, cluster, gossip, advertiseGossip string
	join                                 []string
	insecure                             bool
	identity                             string
	acceptInsecure, pprof                bool
	stopWait                             time.Duration
	log                                  logFlags
	audit                                auditFlag // coordinators do not register it
}

func (f *memberFlags) register(cmd *cobra.Command, gossip string) {
	flags := cmd.Flags()
	cli.IDFlag(flags, &f.id, "permanent name of this member, unique in the cluster (default: the ID in --data, or else the machine's host name)")
	flags.StringVar(&f.cluster, "cluster-name", "kring", "ignore members of clusters with other names")
	flags.StringVar(&f.gossip, "gossip", gossip, "IP:PORT for gossip, UDP and TCP")
	flags.StringVar(&f.advertiseGossip, "advertise-gossip", "", "IP:PORT or NAME:PORT at which others reach --gossip, if different")
	flags.StringSliceVar(&f.join, "join", []string{coordinatorGossip},
		"gossip addresses of the coordinators, IP:PORT or NAME:PORT, separated by commas")
	config.MayBeEmpty(flags, "join")
	flags.BoolVar(&f.insecure, "insecure", false,
		"allow other machines to connect, without encryption or authentication: you trust the network")
	flags.StringVar(&f.identity, "identity", "", "identity file of this member, which 'kring certs new' writes; encrypts all its connections")
	config.NotInherited(flags.Lookup("identity")) // the commands below kring coordinator need admin.pem
	flags.BoolVar(&f.acceptInsecure, "accept-insecure", false,
		"with --identity: also accept members that have none yet, while you move a cluster to TLS")
	f.log.register(cmd, "info")
}

// pprofFlag registers --pprof. at is the flag with the address that serves profiles.
func (f *memberFlags) pprofFlag(flags *pflag.FlagSet, at string) {
	flags.BoolVar(&f.pprof, "pprof", false, "allow other machines to read Go's profiles at "+at+", under /debug/pprof/")
}

// stopWaitFlag registers --stop-wait. until says what the member waits for.
func (f *memberFlags) stopWaitFlag(flags *pflag.FlagSet, until string) {
	flags.DurationVar(&f.stopWait, "stop-wait", 0, "after SIGTERM, continue for at most this time until "+until+"; 0: stop at once")
}

// commonConfig returns the configuration that all members have. kept reads the ID that is in the data directory. Without --id,
// the member keeps that one, also if its machine has another name now.
func (f *memberFlags) commonConfig(cmd *cobra.Command, role identity.Role, kept func() (string, error)) (member.CommonConfig, error) {
	logger, err := f.log.logger(cmd)
	if err != nil {
		return member.CommonConfig{}, err
	}
	if !cmd.Flags().Changed("id") {
		id, err := kept()
		if err != nil { // the member reports it when it opens the directory
			logger.Warn("the data directory does not name its member", "error", err)
		} else if id != "" {
			f.id = id
		}
	}
	if f.id == "" {
		return member.CommonConfig{}, exit.Usagef("no --id, and the host has no name: name this member")
	}
	if f.stopWait < 0 {
		return member.CommonConfig{}, exit.Usagef("--stop-wait %s: must not be negative", f.stopWait)
	}
	security, err := f.security(cmd, role, logger)
	if err != nil {
		return member.CommonConfig{}, err
	}
	return member.CommonConfig{
		Security: security, ID: f.id, ClusterName: f.cluster, Gossip: f.gossip, AdvertiseGossip: f.advertiseGossip, Join: f.join,
		Insecure: f.insecure, AllowRemoteProfiles: f.pprof, MemoryBytes: resources.MemoryLimit(), Logger: logger.With("member", f.id), Process: processOf(cmd),
		StopWait: f.stopWait, AuditWrites: f.audit.prefixes(),
	}, nil
}

// security reads the identity. The cluster has the name in the identity, unless --cluster-name says otherwise.
func (f *memberFlags) security(cmd *cobra.Command, role identity.Role, logger *slog.Logger) (s identity.Security, err error) {
	if f.identity == "" {
		if f.acceptInsecure {
			return s, exit.Usagef("--accept-insecure needs --identity: without one, --insecure is what you mean")
		}
		return s, nil
	}
	cluster := ""
	if cmd.Flags().Changed("cluster-name") {
		cluster = f.cluster
	}
	if s.File, err = identity.Open(f.identity, role, cluster, logger); err != nil {
		return s, err
	}
	f.cluster = s.File.Current().Cluster
	s.AcceptPlain, s.SendPlain = f.acceptInsecure || f.insecure, f.insecure
	if s.AcceptPlain {
		logger.Warn("this member also accepts members that have no identity: restart it without --insecure and --accept-insecure once all have one")
	}
	return s, nil
}

// logFlags select how a member logs to standard error.
type logFlags struct{ format, level string }

func (f *logFlags) register(cmd *cobra.Command, level string) {
	cmd.Flags().StringVar(&f.format, "log-format", logging.Text, "text or json")
	cmd.Flags().StringVar(&f.level, "log-level", level, "debug, info, warn or error")
}

func (f *logFlags) logger(cmd *cobra.Command) (*slog.Logger, error) {
	logger, out, err := logging.ForMember(cmd.ErrOrStderr(), f.format, f.level)
	if err != nil {
		return nil, exit.With(exit.Usage, err)
	}
	cmd.Root().SetErr(out) // other messages keep their order among the log lines, and cli.Execute closes out
	return logger, nil
}

// stopTimeout is how long a member may take to stop. After that, its process ends, and others recover as after a crash.
const stopTimeout = 8 * time.Second

// runMember opens a member and runs it until a signal. After its --stop-wait, the member may take delay longer than stopTimeout
// to stop.
func runMember(cmd *cobra.Command, common *member.CommonConfig, delay time.Duration, open func() (*member.Member, error)) error {
	logger := common.Logger
	ctx, stop := service.SignalContextWithGrace(cmd.Context(), common.StopWait+stopTimeout+delay)
	defer stop()
	// An opening may read for a long time, or hang. A signal abandons it, as a crash would.
	m, err := cli.RunInterruptibly(ctx, open)
	if errors.Is(err, exit.ErrInterrupted) {
		logger.Info("stopped while opening")
		return nil
	}
	if err != nil {
		if errors.Is(err, service.ErrExposed) || errors.Is(err, service.ErrAddress) {
			return exit.With(exit.Usage, err)
		}
		return err
	}
	logger.Info("started", "version", versionName(), "grpc", m.GRPC(), "gossip", m.Gossip(), "http", m.HTTP(), "https", m.HTTPS(),
		"redis", m.Redis(), "redis_tls", m.RedisTLS(), "metrics", m.Metrics(), "pid", os.Getpid())
	if err := runUntilSafeToStop(ctx, m, logger, stopTimeout+delay); err != nil {
		return err
	}
	logger.Info("stopped")
	return nil
}

// runUntilSafeToStop runs a member until ctx has ended and the cluster can spare the member. If the stop then takes longer
// than limit, the process ends.
func runUntilSafeToStop(ctx context.Context, m *member.Member, logger *slog.Logger, limit time.Duration) error {
	running, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer stop()
	alive, ended := context.WithCancel(context.WithoutCancel(ctx))
	defer ended()
	defer context.AfterFunc(ctx, func() {
		logger.Info("stopping")
		m.AwaitSafeToStop(alive)
		defer service.ExitAfter(limit).Stop()
		stop()
		<-alive.Done()
	})()
	return m.Run(running)
}

// ensureDataDir creates the data directory if it is missing, and makes the member's files private. If dir is empty, it
// returns a usage error.
func ensureDataDir(dir, example string) error {
	if dir == "" {
		return exit.Usagef("no --data: say where to keep what must survive, such as --data %s", example)
	}
	datadir.CreatePrivately()
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return fmt.Errorf("data directory: %w", err)
	}
	return nil
}

// processOf returns how cmd has started this process. The flags already have the values of variables and the file.
func processOf(cmd *cobra.Command) diagnosis.Process {
	p := diagnosis.Process{Version: versionName(), Settings: map[string]string{}}
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		p.Settings[f.Name] = f.Value.String()
		if list, ok := f.Value.(pflag.SliceValue); ok {
			p.Settings[f.Name] = strings.Join(list.GetSlice(), ",")
		}
	})
	delete(p.Settings, "help")
	return p
}
