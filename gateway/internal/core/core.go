// Package core has what all frontends of a gateway share. A frontend serves one protocol: package web serves REST, and
// package redis serves Redis's protocol.
//
// Limits hold for the gateway as a whole, whichever frontends its clients use. So the frontends check rights with a
// Caller, count memory in the same Budgets, take connections from the same Slots, and report latency to ObserveLatency
// and requests to Traffic. They reach the cluster through Client. Run starts and stops them.
package core

import (
	"cmp"
	"fmt"
	"log/slog"
	"runtime"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/time/rate"

	"github.com/kringdb/kring/internal/admission"
	"github.com/kringdb/kring/internal/traffic"
	"github.com/kringdb/kring/ring/access"
	"github.com/kringdb/kring/ring/concern"
)

// Config says what a Core uses. gateway.Config explains the fields.
type Config struct {
	ID                string
	AdvertiseAddress  string
	Version           string
	Client            Backend      // nil: Client.Open supplies it
	FetchCluster      FetchCluster // nil: the Backend is asked
	Heartbeat         Heartbeat
	HeartbeatInterval time.Duration
	Concerns          concern.Source
	FetchAccess       AskAccess
	ReportRates       NoteBusy
	AuditWrites       []string
	Secure            bool
	Logger            *slog.Logger
	Registry          *prometheus.Registry
	Limits
}

const (
	defaultWaitingConnections = 8192
	defaultWatchStateBytes    = 3 << 30
)

// maxConcurrentCostlyPages is as many as a node reads at a time. Further ones would only make each other late.
const maxConcurrentCostlyPages = 10

// DefaultConfig returns a Config with every limit set.
func DefaultConfig() Config {
	return Config{
		Version:           "development",
		HeartbeatInterval: 200 * time.Millisecond,
		Limits: Limits{
			MaxValueBytes:         1 << 20,
			MaxBodyBytes:          256 << 20,
			MaxAnswerBytes:        256 << 20,
			MaxWatchStateBytes:    defaultWatchStateBytes,
			MaxInFlight:           8192,
			MaxConnections:        16384,
			MaxWaitingConnections: defaultWaitingConnections,
			MaxTimeout:            time.Minute,
			BodyGrace:             5 * time.Second,
			BodyBytesPerSec:       64 << 10,
			StopTimeout:           1500 * time.Millisecond,
		},
	}
}

// Core is the state that the frontends of one gateway share. Frontends must not assign to its fields.
type Core struct {
	ID          string
	Version     string // version of the binary
	HTTPAddress string // where others reach the REST frontend
	Started     time.Time
	Limits      Limits
	Client      *Client
	Log         *slog.Logger
	Registry    *prometheus.Registry

	Traffic         *traffic.Observer
	Admission       *Admission
	RequestSlots    *Budget       // requests in flight, at most Limits.MaxInFlight
	BodyMemory      *MemoryBudget // requests that are arriving or running
	AnswerMemory    *MemoryBudget // values that are being read or sent, and scripts
	ReadAheadMemory *MemoryBudget // values that were read before their turn; no request waits for it
	HeldMemory      *MemoryBudget // what batches hold until their uploads end, which may take any time
	WatchMemory     *Budget       // watchers, and the keys and prefixes that the gateway watches for Redis clients
	CostlyPageSlots *Budget       // slots for the costly pages of listings
	CPUSlots        *Budget       // slots for long computations
	ConnSlots       *Slots        // at most Limits.MaxConnections

	Panics            prometheus.Counter // panics that a frontend has caught
	AnonymousRequests prometheus.Counter // requests without a token, except those that never need one

	config           Config
	heartbeatCounter *prometheus.CounterVec
	latencies        *latencies
	zoneReads        zoneReads // used only by heartbeats

	stopping     atomic.Bool   // Run's context has ended
	shuttingDown chan struct{} // closed after Limits.ShutdownDelay

	latestAccessList  atomic.Pointer[access.List] // nil: not known yet
	accessKnown       chan struct{}               // closed when latestAccessList is set
	refusalLogLimiter rate.Sometimes              // limits how many refused requests are logged
}

// New builds a Core from a valid config. It starts nothing.
func New(config Config) (*Core, error) {
	now, processors := time.Now(), min(runtime.GOMAXPROCS(0), runtime.NumCPU())
	c := &Core{
		ID: config.ID, Version: config.Version, Started: now, Limits: config.Limits,
		Client:   newClient(config.Client, config.FetchCluster),
		Log:      cmp.Or(config.Logger, slog.Default()).With("gateway", config.ID),
		Registry: cmp.Or(config.Registry, prometheus.NewRegistry()),

		HTTPAddress: config.AdvertiseAddress,

		RequestSlots:    newBudget(int64(config.MaxInFlight), "requests in flight"),
		BodyMemory:      newMemory(config.MaxBodyBytes, "bytes for values that it receives"),
		AnswerMemory:    newMemory(2*config.MaxAnswerBytes, "bytes for values that it sends"),
		ReadAheadMemory: &MemoryBudget{Budget: newBudget(config.MaxAnswerBytes/2, "bytes that it reads ahead")},
		HeldMemory:      newMemory(config.MaxAnswerBytes, "bytes for batches whose uploads have not ended"),
		WatchMemory: NewBudget(admission.NewSlotBudget(cmp.Or(config.MaxWatchStateBytes, defaultWatchStateBytes)),
			"watchers and awaited keys: use another gateway, or give it more memory"),
		CostlyPageSlots: newBudget(maxConcurrentCostlyPages, "large pages of listings"),
		CPUSlots:        NewBudget(admission.NewUncappedBudget(int64(processors)), "processors for scripts and large replies"),
		ConnSlots:       NewSlots(config.MaxConnections, cmp.Or(config.MaxWaitingConnections, defaultWaitingConnections)),

		config: config, latencies: newLatencies(now), shuttingDown: make(chan struct{}), accessKnown: make(chan struct{}),
		refusalLogLimiter: rate.Sometimes{Interval: time.Second},
	}
	c.Traffic = traffic.NewObserver(c.Log, config.AuditWrites)
	c.Admission = newAdmission(c)
	if err := c.registerMetrics(); err != nil {
		return nil, fmt.Errorf("gateway: cannot register metrics: %w", err)
	}
	return c, nil
}
