package replica

import (
	"fmt"
	"time"

	"github.com/kringdb/kring/ring"
)

// Config holds the settings that a Core has at start. Validate checks the durations against each other.
type Config struct {
	Self ring.Replica
	Boot uint64 // number of this start of the node, from 1

	Lease       time.Duration // how long an ack lets the primary answer reads. Default 1 s
	Drift       float64       // clocks run at rates within ±Drift/2 of true time. Default 0.2
	BeaconEvery time.Duration // interval of beacons to each peer. Default 250 ms, a quarter of the default Lease
	SilentAfter time.Duration // a peer that answers nothing for so long is silent. Default 750 ms
	// StuckAfter is how long a disk may sync nothing while other disks do. Then it is removed from the in-sync sets.
	// Default 1 s
	StuckAfter  time.Duration
	ResendAfter time.Duration // entries unacked for so long are sent again. Default 500 ms
	// EndPatience is how long a restarted primary waits for silent in-sync replicas, although its partition could open
	// without them (rule 27). Its own data directory may be an older copy, and the silent replicas may have the rest.
	// After a power cut they may start minutes later. After EndPatience, silent replicas are replaced anyway. Default 5
	// minutes.
	EndPatience   time.Duration
	MaxTail       int // entries of a partition that are not applied yet; at the limit, writes get Busy. Default 8192
	MaxTailBytes  int // bytes of entries in memory, in all partitions; at the limit, writes get Busy. Default 256 MiB
	MaxFrameBytes int // bytes of entries in one frame; the last entry may exceed it. Default 256 KiB

	RequestsFor time.Duration // request IDs are remembered for at least so long, up to MaxRequests. Default 10 s
	// MaxRequests is how many request IDs are remembered in all partitions, 48 bytes each. IDs of entries that are not
	// applied yet are kept beyond it. Default 1,048,576
	MaxRequests int
	MaxAttempts int // retried requests that are remembered; at the limit, further retries get Busy. Default 262,144

	// DefersReads makes the core ask for reads from the disk through Output.Loads. Otherwise Step waits for them.
	DefersReads bool
	// DialsOnDemand makes the core ask for missing connections through Output.Dials. Otherwise the caller must keep a connection
	// to every node that may get a message.
	DialsOnDemand bool

	// Settings of the cluster. Configure sets them if they are not known at start. The primary requests no removal that
	// would leave fewer than MinInSync replicas in sync, and takes no writes with fewer (rule 30). While MinInSync is 0, it
	// is not known, and the primary requests no removal.
	MinInSync int
	Replicas  int
}

// DefaultConfig returns the default settings, without Self and Boot.
func DefaultConfig() Config {
	return Config{
		Lease:         time.Second,
		Drift:         0.2,
		BeaconEvery:   250 * time.Millisecond,
		SilentAfter:   750 * time.Millisecond,
		StuckAfter:    time.Second,
		ResendAfter:   500 * time.Millisecond,
		EndPatience:   5 * time.Minute,
		MaxTail:       8192,
		MaxTailBytes:  256 << 20,
		MaxFrameBytes: 256 << 10,
		RequestsFor:   10 * time.Second,
		MaxRequests:   1 << 20,
		MaxAttempts:   1 << 18,
	}
}

// Validate returns an error if a setting is wrong. The error says how to correct it.
func (c *Config) Validate() error {
	switch {
	case c.Self.IsZero():
		return fmt.Errorf("replica: Self is empty")
	case c.Boot == 0:
		return fmt.Errorf("replica: Boot counts from 1")
	case c.Lease <= 0:
		return fmt.Errorf("replica: lease %v must be positive (default 1s)", c.Lease)
	case c.Drift < 0 || c.Drift >= 1:
		return fmt.Errorf("replica: drift %v must be at least 0 and below 1 (default 0.2)", c.Drift)
	case c.BeaconEvery <= 0 || c.BeaconEvery > c.Lease/2:
		return fmt.Errorf("replica: beacon interval %v must be at most half the lease of %v (default a quarter)", c.BeaconEvery, c.Lease)
	case c.SilentAfter <= c.BeaconEvery:
		return fmt.Errorf("replica: silent-after %v must exceed the beacon interval of %v", c.SilentAfter, c.BeaconEvery)
	case c.MinInSync < 0 || c.Replicas < 0 || c.MinInSync > c.Replicas && c.Replicas > 0:
		return fmt.Errorf("replica: min in-sync %d must be 0 (not known) to the number of replicas, %d", c.MinInSync, c.Replicas)
	case c.StuckAfter < c.BeaconEvery:
		return fmt.Errorf("replica: stuck-after %v must be at least the beacon interval of %v (default 1s)", c.StuckAfter, c.BeaconEvery)
	case c.ResendAfter <= 0 || c.MaxTail <= 0 || c.MaxTailBytes <= 0 || c.MaxFrameBytes <= 0:
		return fmt.Errorf("replica: resend-after %v, max tail %d, its bytes %d and max frame bytes %d must be positive",
			c.ResendAfter, c.MaxTail, c.MaxTailBytes, c.MaxFrameBytes)
	case c.RequestsFor <= 0 || c.MaxRequests <= 0 || c.MaxAttempts <= 0:
		return fmt.Errorf("replica: requests-for %v (default 10s), max requests %d and max attempts %d must be positive",
			c.RequestsFor, c.MaxRequests, c.MaxAttempts)
	}
	return nil
}

// leaseGrantDuration returns how long a follower must keep its promise after it has granted a lease. This allows for the slowest clock
// of the primary and the fastest clock of the follower within Drift. The result is slightly more than Lease·(1+Drift).
func (c *Config) leaseGrantDuration() time.Duration {
	return time.Duration(float64(c.Lease) * (1 + c.Drift/2) / (1 - c.Drift/2))
}

// nearLeaseDuration returns how long a near lease lasts at most, by the primary's clock. So the lease of a silent follower has about ended
// when the primary removes it.
func (c *Config) nearLeaseDuration() time.Duration { return c.SilentAfter }

// nearRequestInterval returns the least time between two requests for near leases. One of them may get lost without a gap between
// the leases.
func (c *Config) nearRequestInterval() time.Duration { return c.SilentAfter / 5 }

// shortenForDrift returns a duration that has passed on any other clock before d has passed on this one.
func (c *Config) shortenForDrift(d Time) time.Duration {
	return time.Duration(float64(d) * (1 - c.Drift/2) / (1 + c.Drift/2))
}
