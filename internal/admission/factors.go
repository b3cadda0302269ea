package admission

import "time"

// Plain bounds.
const (
	smallHolderDivisor = 16               // a client with less than such a part of a budget makes no way for others
	maxSmallCost       = 4                // is that of the largest value on the stream for small requests
	maxWaiting         = 1 << 16          // bounds a program with any number of goroutines
	maxWait            = 30 * time.Second // applies without a deadline. Many proxies give up after twice that
	maxDelay           = 2 * time.Second  // bounds a horizon, the wait of a probe, and the queue of a flood
)

// The tuned factors. Only TestAblations changes them: it has a load for each one that does worse without it.
var (
	costBytes          = 16 << 10 // cost as much as one small request, so that large values build no long queue
	minInFlight        = 8        // large requests fit in a window, so that one keeps no others out
	maxHeldToFreeRatio = int64(7) // times the free amount is the most that a client holds, so that the next finds room

	mixedWindow   = 32                     // is the least where requests differ, so that a few long ones fill no gate
	initialWindow = 128                    // lets a burst into an idle lane begin at full speed
	minHorizon    = 125 * time.Millisecond // fills a node's batches, and leaves the callers time
	drainDivisor  = 4                      // divides the windows while a node measures its latency without a queue
	drainPeriod   = 4 * time.Second        // lies between two drains, because a slow node idles in them

	tickInterval  = 50 * time.Millisecond   // lets a refusal precede the caller's timeout
	shortWait     = 100 * time.Millisecond  // explains no failure, so callers that cancel at once are no flood
	minPause      = 500 * time.Millisecond  // without any answer is an outage, whose queue is no flood
	maxReserve    = 500 * time.Millisecond  // of a timeout is kept for the answer, so that a burst can use the rest
	minTimeouts   = 4                       // show a flood, while one caller may leave for a reason of its own
	delayDivisor  = time.Duration(5)        // divides the timeout of a flood for its queue, so that answers are in time
	floodDuration = 1250 * time.Millisecond // bridges the gaps in a flood
)
