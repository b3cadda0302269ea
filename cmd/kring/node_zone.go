package main

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/pflag"

	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/cmd/internal/kubernetes"
	"github.com/kringdb/kring/internal/durable"
	"github.com/kringdb/kring/ring"
)

const (
	// zoneFile keeps the last zone from Kubernetes in the data directory, so that a node restarts while the API is down.
	// Released nodes ignore hidden files.
	zoneFile = ".zone"
	// How long a node asks Kubernetes for its zone: at its first start on a machine, and later.
	firstZoneTimeout  = 30 * time.Second
	cachedZoneTimeout = 5 * time.Second
)

// zoneFlags say which nodes fail together with this one.
type zoneFlags struct{ zone, machine, service string }

func (f *zoneFlags) register(flags *pflag.FlagSet) {
	flags.StringVar(&f.zone, "zone", "", "rack or data centre: copies of a partition are spread over zones; empty: a zone of its own")
	flags.StringVar(&f.machine, "machine", "",
		"machine of this node: copies of a partition are spread over machines; empty: the host in the node's address")
	f.registerService(flags)
}

func (f *zoneFlags) registerService(flags *pflag.FlagSet) {
	flags.StringVar(&f.service, "zone-from-service", "",
		"in Kubernetes, without --zone: read the zone of --machine from the endpoints of this service, which selects this pod")
}

func (f *zoneFlags) check() error {
	if f.service != "" && f.machine == "" {
		return exit.Usagef("--zone-from-service needs --machine, the pod's spec.nodeName")
	}
	return nil
}

// resolveZone returns the zone with the machine; see ring.JoinZone. If the zone is unknown, it returns the machine and the reason.
func (f *zoneFlags) resolveZone(ctx context.Context, data string, logger *slog.Logger) (joined string, unknown error) {
	return f.resolveZoneWith(ctx, data, logger, f.fetchKubernetesZone)
}

func (f *zoneFlags) fetchKubernetesZone(ctx context.Context) (zone string, err error) {
	api, err := kubernetes.Open(kubernetes.AccountDir, os.Getenv)
	if err != nil {
		return "", err
	}
	return api.Zone(ctx, f.service, f.machine)
}

func (f *zoneFlags) resolveZoneWith(
	ctx context.Context, data string, logger *slog.Logger, fetchZone func(context.Context) (string, error),
) (joined string, unknown error) {
	if f.service == "" || f.zone != "" {
		return ring.JoinZone(f.zone, f.machine), nil
	}
	path := filepath.Join(data, zoneFile)
	last, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		logger.Warn("the zone of the last start is unknown", "error", err)
	}
	_, machine := ring.SplitZone(string(last))
	wait := firstZoneTimeout
	if machine == f.machine {
		wait = cachedZoneTimeout
	}
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	zone, err := fetchZone(ctx)
	switch {
	case err != nil && machine == f.machine:
		logger.Warn("Kubernetes does not name the zone, so that of the last start applies", "zone", string(last), "error", err)
		return string(last), nil
	case err != nil:
		logger.Error("Kubernetes does not name the zone, so this machine counts as a zone of its own", "error", err)
		return ring.JoinZone("", f.machine), err
	}
	joined = ring.JoinZone(zone, f.machine)
	if joined == string(last) {
		return joined, nil
	}
	err = durable.WriteFile(path, []byte(joined), 0o600)
	if err != nil {
		logger.Warn("the zone is not saved for the next start", "error", err)
	}
	return joined, nil
}
