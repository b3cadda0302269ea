package node

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/kringdb/kring/node/internal/backlog"
	"github.com/kringdb/kring/node/store"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

type metrics struct {
	registry   prometheus.Registerer
	registered []prometheus.Collector

	answers           map[kringv1.ErrorCode]prometheus.Counter
	frames            prometheus.Counter
	frameRequests     prometheus.Histogram
	peerFrames        prometheus.Counter
	heartbeatFailures prometheus.Counter

	changesRequested prometheus.Counter
	changesDecided   prometheus.Counter
	changesRefused   *prometheus.CounterVec // labelled by code
	changeFailures   prometheus.Counter

	snapshots                            *prometheus.CounterVec // labelled by direction and result
	snapshotsSending, snapshotsReceiving prometheus.Gauge
	sentBytes                            moveByteCounters
	receivedBytes                        moveByteCounters
	strayCopies                          prometheus.Gauge
	copiesDropped                        prometheus.Counter
	copiesSetBack                        prometheus.Counter
}

func newMetrics(n *Node, registry prometheus.Registerer) (*metrics, error) {
	answers := prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "kring_node_answers_total", Help: "Requests answered, by code (ok if there was no error).",
	}, []string{"code"})
	m := &metrics{
		answers: make(map[kringv1.ErrorCode]prometheus.Counter),
		frames: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "kring_node_frames_total", Help: "Frames of requests received on batch streams.",
		}),
		frameRequests: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name: "kring_node_frame_requests", Help: "Requests in one frame.", Buckets: prometheus.ExponentialBuckets(1, 2, 11),
		}),
		peerFrames: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "kring_node_peer_frames_total", Help: "Frames sent to other nodes.",
		}),
		heartbeatFailures: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "kring_node_heartbeat_failures_total", Help: "Heartbeats that no coordinator took.",
		}),
	}
	moveBytes := m.initMoveMetrics()
	for code := range kringv1.ErrorCode_name {
		m.answers[kringv1.ErrorCode(code)] = answers.WithLabelValues(codeName(kringv1.ErrorCode(code)))
	}
	if registry == nil {
		return m, nil
	}
	collectors := append([]prometheus.Collector{
		answers, m.frames, m.frameRequests, m.peerFrames, m.heartbeatFailures, m.changesRequested, m.changesDecided, m.changesRefused,
		m.changeFailures, m.snapshots, m.snapshotsSending, m.snapshotsReceiving, moveBytes,
		m.strayCopies, m.copiesDropped, m.copiesSetBack, transactionMetrics{n.engine}, linkMetrics{n.engine},
		n.engine.expiryDelay,
	}, n.gauges()...)
	collectors = append(collectors, n.checker.Gauges()...)
	collectors = append(collectors, n.diskReads.collectors()...)
	collectors = append(collectors, backlog.Gauges(n.cfg.Store)...)
	m.registry = registry
	for _, c := range collectors {
		if err := registry.Register(c); err != nil {
			m.unregister()
			return nil, err
		}
		m.registered = append(m.registered, c)
	}
	return m, nil
}

// unregister removes the metrics from the registry, so that another node can register its own in this process.
func (m *metrics) unregister() {
	for _, c := range m.registered {
		m.registry.Unregister(c)
	}
	m.registered = nil
}

// initMoveMetrics creates the metrics of configuration changes and of moves to joiners. It returns the collector of
// the moved bytes, of which m contains only the single counters.
func (m *metrics) initMoveMetrics() prometheus.Collector {
	counter := func(name, help string) prometheus.Counter {
		return prometheus.NewCounter(prometheus.CounterOpts{Name: name, Help: help})
	}
	gauge := func(name, help string) prometheus.Gauge {
		return prometheus.NewGauge(prometheus.GaugeOpts{Name: name, Help: help})
	}
	m.changesRequested = counter("kring_node_changes_asked_total", "Changes of a partition's configuration asked of the coordinators.")
	m.changesDecided = counter("kring_node_changes_decided_total", "Those that were decided.")
	m.changesRefused = prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "kring_node_changes_refused_total", Help: "Those that were refused, by code.",
	}, []string{"code"})
	m.changeFailures = counter("kring_node_change_failures_total", "Calls to ask for changes that no coordinator took.")
	m.snapshots = prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "kring_node_snapshots_total", Help: "Snapshots of a partition sent (out) and taken in (in), by how they ended.",
	}, []string{"direction", "result"})
	m.snapshotsSending = gauge("kring_node_snapshots_sending", "Snapshots being sent.")
	m.snapshotsReceiving = gauge("kring_node_snapshots_receiving", "Snapshots being taken in.")
	m.strayCopies = gauge("kring_node_partitions_stray", "Partitions that this node has a copy of and is no member of.")
	m.copiesSetBack = counter("kring_node_copies_set_back_total", "In-sync copies found to lack committed entries, because a data directory was replaced by an older copy.")
	m.copiesDropped = counter("kring_node_copies_dropped_total", "Copies deleted because the partition has all its replicas without them.")
	bytes := prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "kring_node_transfer_bytes_total",
		Help: "Bytes that brought copies up to date that are not in sync: sent (out) and taken in (in), as snapshots or from the log, " +
			"for partitions that lack copies (repair) or that move (move).",
	}, []string{"direction", "via", "cause"})
	for via := range m.sentBytes {
		for cause := range m.sentBytes[via] {
			m.sentBytes[via][cause] = bytes.WithLabelValues("out", moveViaLabels[via], moveCauseLabels[cause])
			m.receivedBytes[via][cause] = bytes.WithLabelValues("in", moveViaLabels[via], moveCauseLabels[cause])
		}
	}
	return bytes
}

// The ways in which joiners catch up, as indexes of moveViaLabels.
const (
	viaSnapshot = iota
	viaLog
)

var (
	moveViaLabels   = [...]string{viaSnapshot: "snapshot", viaLog: "log"}
	moveCauseLabels = [...]string{"move", "repair"}
)

// moveByteCounters contains one counter for each way and cause of a move.
type moveByteCounters [len(moveViaLabels)][len(moveCauseLabels)]prometheus.Counter

func (n *Node) recordBytesSentToJoiner(id ring.PartitionID, via, bytes int) {
	n.moveBytesSent.Add(uint64(bytes))
	n.metrics.sentBytes[via][n.moveCause(id)].Add(float64(bytes))
}

func (n *Node) recordBytesReceivedAsJoiner(id ring.PartitionID, via, bytes int) {
	n.moveBytesReceived.Add(uint64(bytes))
	n.metrics.receivedBytes[via][n.moveCause(id)].Add(float64(bytes))
}

// moveCause returns the index in moveCauseLabels for a partition: "repair" if it lacks in-sync copies, otherwise
// "move".
func (n *Node) moveCause(id ring.PartitionID) int {
	if t := n.table.Load(); t != nil {
		if p := t.Partition(id); p != nil && len(p.InSync) < int(t.Settings.Replicas) {
			return 1
		}
	}
	return 0
}

// recordSnapshotResult counts a snapshot that has ended, by its result.
func (m *metrics) recordSnapshotResult(direction string, err error) {
	m.snapshots.WithLabelValues(direction, codeName(kverr.CodeOf(err))).Inc()
}

func codeName(c kringv1.ErrorCode) string {
	if c == kringv1.ErrorCode_ERROR_CODE_UNSPECIFIED {
		return "ok"
	}
	return kverr.Name(c)
}

func (m *metrics) recordAnswer(code kringv1.ErrorCode) {
	if c := m.answers[code]; c != nil {
		c.Inc()
	}
}

// gauges returns the metrics whose values are read at each scrape.
func (n *Node) gauges() []prometheus.Collector {
	gauge := func(name, help string, value func() float64) prometheus.Collector {
		return prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help}, value)
	}
	stat := func(name, help string, value func(store.Stats) float64) prometheus.Collector {
		return gauge(name, help, func() float64 { return value(n.cfg.Store.Stats()) })
	}
	counter := func(name, help string, value func(store.Stats) uint64) prometheus.Collector {
		return prometheus.NewCounterFunc(prometheus.CounterOpts{Name: name, Help: help},
			func() float64 { return float64(value(n.cfg.Store.Stats())) })
	}
	return []prometheus.Collector{
		counter("kring_node_log_records_total", "Records appended to the log.", func(s store.Stats) uint64 { return s.Records }),
		counter("kring_node_log_syncs_total", "Syncs of the log.", func(s store.Stats) uint64 { return s.Syncs }),
		counter("kring_node_cache_hits_total", "Reads answered from the value cache.", func(s store.Stats) uint64 { return s.CacheHits }),
		counter("kring_node_cache_misses_total", "Reads that went to the data.", func(s store.Stats) uint64 { return s.CacheMisses }),
		prometheus.NewCounterFunc(prometheus.CounterOpts{
			Name: "kring_node_overload_refused_total", Help: "Writes refused because the node could not have answered them in time.",
		}, func() float64 { return float64(n.overload.refusedCount.Load()) }),
		prometheus.NewCounterFunc(prometheus.CounterOpts{
			Name: "kring_node_audit_dropped_total", Help: "Lines of --audit-writes that were dropped, because the log was too slow.",
		}, n.traffic.Audit.Dropped),
		gauge("kring_node_in_flight_requests", "Requests in progress.", func() float64 { return float64(n.inFlight.Load()) }),
		gauge("kring_node_in_flight_bytes", "Keys and values of requests in progress.", func() float64 { return float64(n.inFlightBytes.Load()) }),
		gauge("kring_node_partitions_primary", "Partitions of which this node is the open primary.", func() float64 {
			primaries, _ := n.partitionCounts()
			return float64(primaries)
		}),
		gauge("kring_node_partitions_held", "Partitions of which this node has a copy.", func() float64 {
			_, held := n.partitionCounts()
			return float64(held)
		}),
		gauge("kring_node_clock_skew_seconds", "How far this node's wall clock is ahead of the time by which keys expire.", func() float64 {
			return n.engine.clockSkew().Seconds()
		}),
		gauge("kring_node_table_version", "Version of the partition map that this node obeys.", func() float64 { return float64(n.tableVersion()) }),
		stat("kring_node_log_bytes", "Bytes of log segments on disk.", func(s store.Stats) float64 { return float64(s.LogBytes) }),
		stat("kring_node_data_bytes", "Bytes of data on disk.", func(s store.Stats) float64 { return float64(s.DataBytes) }),
		stat("kring_node_disk_free_bytes", "Free space on the disk of the data directory; 0: not known.", func(s store.Stats) float64 {
			return float64(s.FreeBytes)
		}),
		stat("kring_node_log_sync_p99_milliseconds", "99th percentile of recent syncs.", func(s store.Stats) float64 { return s.SyncP99 }),
	}
}
