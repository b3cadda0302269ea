package admission

import "time"

// Plain bounds.
const (
	maxLimit           = 1 << 16
	maxTargetLatency   = 2 * time.Second
	smallHolderDivisor = 16               // a client with less than one such part of a budget makes no way for a large request
	maxWaiting         = 1 << 16          // bounds a program with any number of goroutines
	maxWait            = 30 * time.Second // applies to a request without a deadline. Many proxies give up after twice that
)

// The tuned factors. Only TestAblations changes them: it has a load for each one that does worse without it.
var (
	costBytes          = 16 << 10   // cost as much as one small request, so that large values build no long queue in the cluster
	minInFlight        = 8          // requests fit in a gate whatever they cost, so that one large request keeps no others out
	maxHeldToFreeRatio = int64(7)   // times the free amount is the most that a client holds, so that the next client finds room
	minBacklog         = int64(512) // requests in progress can be a queue, while fewer may just wait for a slow disk

	initialLimit        = 128                    // lets a burst begin at full speed
	minLimit            = 32                     // keeps the cluster busy when a measurement is too low
	minTargetLatency    = 80 * time.Millisecond  // is the base latency that fills the cluster's batches, and leaves callers time
	baseQuantileDivisor = 10                     // one in so many samples is below the base latency, so that stuck keys do not raise it
	minRoundDuration    = 100 * time.Millisecond // keeps a short stall from counting as a queue
	measurementTTL      = time.Second            // is how long a measurement counts, so that an earlier load does not rule the next one
	minStep             = 1.25                   // is the least change of a limit or a latency that differs from noise
	maxStep             = 2.0                    // bounds the change of a limit, so that one round cannot overfill the cluster
	slowMargin          = 2.0                    // times its own latency is the target of a cluster that is slow without a queue
	stuckLatencyFactor  = 5.0                    // times the target, a request stops counting, so that a failover keeps no others out

	minLag          = 40 * time.Millisecond  // a wait this long in the sockets shows a lack of CPU time, while less is usual
	lagDuration     = 200 * time.Millisecond // lets a lag end without a further sample
	lagLimitDivisor = 8                      // divides the limit during a lag, so that the server has the time to read its sockets

	tickInterval          = 50 * time.Millisecond  // lets a refusal precede the caller's timeout
	shortWait             = 100 * time.Millisecond // explains no failure, so callers that cancel at once are no flood
	maxServiceReserve     = 500 * time.Millisecond // is the most of a timeout that is kept for the work, so that a burst can use the rest
	serviceReserveDivisor = time.Duration(3)       // divides a short timeout instead, so that its request can wait at all
	minTimeouts           = 4                      // requests show a flood, while one caller may leave for a reason of its own
	queuedShare           = 0.5                    // this part of a timeout must be in the queue, so that a stuck key is no flood
	shortTimeoutRatio     = 2.0                    // times a timeout, other callers of the client still wait: then it is no flood

	probeWaiters = 8                       // stay behind in a growing queue, and show a timeout before other callers reach it
	maxProbeWait = 2500 * time.Millisecond // covers the usual short timeouts, and spares callers with longer ones
	growthTicks  = 6                       // ticks after its last growth, a queue serves its probe waiters, so that a loop has none

	delayShare        = 0.25                   // this part of the timeout is a flood's maxQueueDelay, so that answers arrive in time
	maxFloodDelay     = 2 * time.Second        // lets the refusals of a flood end soon after it
	delayDecay        = time.Duration(256)     // divides each fall of maxQueueDelay, so that a few short waits do not shorten it
	rateTicks         = 8.0                    // smooth the pace of a queue, because a cluster answers in batches
	queueMargin       = 0.75                   // this part of maxQueueDelay is filled, because a refusal after a wait costs several times as much
	floodDuration     = 750 * time.Millisecond // bridges the gaps in a flood, and ends before a caller that obeys Retry-After returns
	refusalDelayShare = 0.625                  // this part of the timeout is the pause before a refusal, which slows callers that retry at once
	maxRefusalDelay   = 625 * time.Millisecond // keeps refusals prompt for callers with long timeouts
)
