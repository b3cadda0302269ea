package pacer

import "time"

// Job is a kind of background work. All workers of one job share its time.
type Job uint8

// The comment of each job says when it is Urgent, and so does not pause.
const (
	Flush         Job = iota // writes applied data; urgent if writes would soon wait for it
	Compaction               // merges tables; urgent as a flush is
	ValueGC                  // counts and rewrites value files; urgent on a low disk, or if it falls behind
	LogFile                  // fills the next file of the log with zeros; urgent if the log waits for it
	Survey                   // measures the sizes of partitions; never urgent, and due on an idle node
	Usage                    // serves "kring du"; urgent on an idle node
	Listing                  // serves a costly listing or count with spare CPU time; urgent on an idle node
	SmallListing             // the same for those that take one turn
	Indexing                 // reads keys for the range index; urgent on an idle node
	AnswerGC                 // deletes expired answers to idempotency keys; urgent if it falls behind
	CachePurge               // removes cached values that the node no longer serves; urgent on an idle node
	CacheWarmUp              // reads partitions into the free part of the cache; never urgent
	WatchHistory             // reads old changes that no resumed watch selects; urgent on an idle node
	Move                     // sends and receives snapshots; urgent without clients
	Rereplication            // the same for partitions that lack copies
)

const ms, us = time.Millisecond, time.Microsecond

// jobRules shows what background work leaves to requests. Every write waits for three nodes, so a burst of work on any
// node slows the whole cluster. Jobs with a backlog therefore begin with a small share, which grows with that backlog.
var jobRules = [...]pacingRule{
	Flush:      {timeSlice: ms, maxTurn: 2 * ms, share: 1. / 2, minShare: 1. / 10},
	Compaction: {timeSlice: ms, maxTurn: 2 * ms, share: 1. / 2, minShare: 1. / 14},
	// The collector would fall behind the writes if it lost the time of late wake-ups.
	ValueGC: {timeSlice: ms, maxTurn: 2 * ms, share: 1. / 2, maxCredit: 50 * ms},
	// Its turns are mostly writes to the device, and its pauses leave the device to the log's syncs.
	LogFile: {maxTurn: 10 * ms, share: 1. / 2},
	Survey:  {timeSlice: 200 * us, maxTurn: ms, share: 1. / 10, minShare: 1. / 60},
	// With a quarter, three nodes on two cores more than doubled the clients' p99. With a tenth, an estimate was wrong by 17%.
	Usage:   {timeSlice: 200 * us, maxTurn: 1600 * us, share: 1. / 7},
	Listing: {timeSlice: 500 * us, maxTurn: 4 * ms},
	// A burst of small listings does not pause.
	SmallListing: {maxTurn: 4 * ms, maxCredit: 20 * ms},
	// The index saves more time than it takes.
	Indexing:    {timeSlice: ms, maxTurn: 2 * ms, share: 1. / 3},
	CachePurge:  {timeSlice: 500 * us, maxTurn: ms, share: 1. / 50},
	CacheWarmUp: {timeSlice: 500 * us, maxTurn: 2 * ms, share: 1. / 8},
	AnswerGC:    {timeSlice: ms, maxTurn: 2 * ms, share: 1. / 3, maxCredit: 50 * ms},
	// A watch that resumes after a short interruption does not pause.
	WatchHistory: {maxTurn: 10 * ms, share: 1. / 3, maxCredit: 50 * ms},
	// Package budget sets these shares. It measures each turn in CPU time, so no wait counts as work.
	Move:          {maxTurn: maxPause, maxCredit: 100 * ms},
	Rereplication: {maxTurn: maxPause, maxCredit: 100 * ms},
}

// pacingRule says how a job pauses.
type pacingRule struct {
	// The work between two pauses, for which a request may wait; timers are too coarse for less than 200 µs.
	timeSlice time.Duration
	// The most that counts of one turn. A longer turn has waited for the disk, a lock or a processor, which is no work.
	maxTurn time.Duration
	share   float64 // a part of a processor's time; 0: no pauses until GrantSpareCPU or SetShare sets it
	// The part of the whole node's time while the job CanWait; 0: share.
	// It rises to share in equal ratios with the urgency.
	minShare  float64
	maxCredit time.Duration // a busy node wakes a worker late, and the job makes up for so much of that
}
