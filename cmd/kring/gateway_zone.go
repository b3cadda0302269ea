package main

import (
	"context"
	"log/slog"
	"time"

	"github.com/spf13/pflag"

	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/ring"
)

// gatewayZoneTimeout is how long a gateway asks Kubernetes for its zone. It also serves without one.
const gatewayZoneTimeout = 10 * time.Second

// gatewayZoneFlags say which copies are near a gateway.
type gatewayZoneFlags struct{ zoneFlags }

func (f *gatewayZoneFlags) register(flags *pflag.FlagSet) {
	flags.StringVar(&f.zone, "zone", "", "read from copies on nodes that have this --zone; empty: read from the primaries")
	flags.StringVar(&f.machine, "machine", "", "for --zone-from-service: the machine of this pod")
	f.registerService(flags)
}

func (f *gatewayZoneFlags) check() error {
	if err := ring.CheckZone(f.zone); err != nil {
		return exit.Usagef("--zone: %v", err)
	}
	return f.zoneFlags.check()
}

// resolveZone returns the gateway's zone; empty: it has none.
func (f *gatewayZoneFlags) resolveZone(ctx context.Context, logger *slog.Logger, fetchZone func(context.Context) (string, error)) string {
	if f.service == "" || f.zone != "" {
		return f.zone
	}
	ctx, cancel := context.WithTimeout(ctx, gatewayZoneTimeout)
	defer cancel()
	zone, err := fetchZone(ctx)
	if err != nil {
		logger.Error("Kubernetes does not name the zone, so all reads go to the primaries until this gateway restarts", "error", err)
		return ""
	}
	return zone
}
