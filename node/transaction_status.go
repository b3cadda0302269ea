package node

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/kringdb/kring/node/internal/txn"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring/concern"
)

const (
	// lockAgeForConcern is the age from which a lock is a concern. A failover of its home ends it sooner.
	lockAgeForConcern = 5 * time.Second
	// lockAgeForMetric is the age from which a lock's home has a time series of its own. So busy clusters have none.
	lockAgeForMetric = time.Second
	// maxHomesInConcern is the largest number of partitions that the concern names.
	maxHomesInConcern = 5
)

func (e *engine) transactionStats() txn.Stats {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.core.Transactions()
}

// lockConcerns returns a concern if transactions have kept keys locked for long.
func lockConcerns(locks []txn.LockStat) []*kringv1.Concern {
	var homes []string
	keys := 0
	for _, l := range locks {
		if l.Oldest >= lockAgeForConcern {
			homes, keys = append(homes, strconv.Itoa(int(l.Home))), keys+l.Keys
		}
	}
	if len(homes) == 0 {
		return nil
	}
	what, which := "a key", "partition "+homes[0]
	if keys > 1 {
		what = fmt.Sprintf("%d keys", keys)
	}
	if len(homes) > 1 {
		which = "partitions " + strings.Join(homes[:min(len(homes), maxHomesInConcern)], ", ")
	}
	if len(homes) > maxHomesInConcern {
		which += fmt.Sprintf(" and %d more", len(homes)-maxHomesInConcern)
	}
	return []*kringv1.Concern{concern.New(concern.Locked,
		"bring the named partitions back, and the locks end automatically; if they serve, check the network between the nodes",
		"has %s locked for more than %v, by transactions that wait for %s", what, lockAgeForConcern, which)}
}

// transactionMetrics exports the transactions over several partitions. It takes the engine's lock once for each scrape.
type transactionMetrics struct{ engine *engine }

func transactionDesc(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc("kring_node_"+name, help, labels, nil)
}

var (
	transactionsDesc = transactionDesc("transactions_total",
		"Transactions over several partitions that this node has run, by outcome. Reads count only if they have needed locks.", "outcome")
	restartsDesc    = transactionDesc("transaction_restarts_total", "Tries of such transactions that gave way to an older request.")
	decisionsDesc   = transactionDesc("transaction_decisions", "Committed transactions whose decision this node still keeps.")
	lockedDesc      = transactionDesc("locked_keys", "Keys that transactions have locked.")
	oldestLockDesc  = transactionDesc("oldest_lock_seconds", "Age of the oldest lock; 0: there is none.")
	longLockDesc    = transactionDesc("lasting_lock_seconds", "Age of the oldest lock that waits for this partition, from one second on.", "partition")
	waitingDesc     = transactionDesc("lock_waiting_requests", "Requests that wait for locked or reserved keys.")
	waitsDesc       = transactionDesc("lock_waits_total", "Requests that have waited for locked or reserved keys.")
	refusedDesc     = transactionDesc("lock_refusals_total", "Requests that were refused because a key stayed locked, or too many requests waited.")
	waitSecondsDesc = transactionDesc("lock_wait_seconds_total", "Time that they have waited.")
)

// Describe implements prometheus.Collector.
func (transactionMetrics) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{
		transactionsDesc, restartsDesc, decisionsDesc, lockedDesc, oldestLockDesc, longLockDesc, waitingDesc, waitsDesc, waitSecondsDesc,
		refusedDesc,
	} {
		ch <- d
	}
}

// Collect implements prometheus.Collector.
func (m transactionMetrics) Collect(ch chan<- prometheus.Metric) {
	counter := func(d *prometheus.Desc, value float64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.CounterValue, value, labels...)
	}
	gauge := func(d *prometheus.Desc, value float64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, value, labels...)
	}
	s := m.engine.transactionStats()
	counter(transactionsDesc, float64(s.Committed), "committed")
	counter(transactionsDesc, float64(s.Read), "read")
	counter(transactionsDesc, float64(s.ConditionFailed), "precondition_failed")
	counter(transactionsDesc, float64(s.Refused), "refused")
	counter(restartsDesc, float64(s.Restarts))
	counter(waitsDesc, float64(s.Waits))
	counter(refusedDesc, float64(s.WaitsRefused))
	counter(waitSecondsDesc, s.Waited.Seconds())
	gauge(decisionsDesc, float64(s.Decisions))
	gauge(lockedDesc, float64(s.LockedKeys))
	gauge(waitingDesc, float64(s.Waiting))
	var oldest time.Duration
	for _, l := range s.Locks {
		oldest = max(oldest, l.Oldest)
		if l.Oldest >= lockAgeForMetric {
			gauge(longLockDesc, l.Oldest.Seconds(), strconv.Itoa(int(l.Home)))
		}
	}
	gauge(oldestLockDesc, oldest.Seconds())
}
