package pacer

import "time"

// Job is a kind of background work. All workers of one job share its time.
type Job uint8

// The comment of each job says when it is Urgent, and so does not pause.
const (
	Snapshot      Job = iota // reads or stores a copy for balance or a drain; the coordinators set its share while there are clients
	Rereplication            // the same for a partition that lacks copies
	Flush                    // writes applied data; urgent if writes would soon wait for it
	Compaction               // merges tables; urgent as a flush is
	ValueGC                  // counts and rewrites value files; urgent on a low disk, or if it falls behind
	LogFile                  // fills the next file of the log with zeros; urgent if the log waits for it
	Survey                   // measures the sizes of partitions; never urgent
	Usage                    // serves "kring du"; urgent on an idle node
	Listing                  // serves a costly listing or count; urgent on an idle node; the node sets its share by its processors
	SmallListing             // the same for those that take one turn
	Indexing                 // reads keys for the range index; urgent on an idle node
	AnswerGC                 // deletes expired answers to idempotency keys; urgent if it falls behind
	WatchHistory             // reads old changes that no resumed watch selects; urgent on an idle node
)

const ms, us = time.Millisecond, time.Microsecond

// jobRules shows what background work leaves to requests. Beside moves, flushes, compactions and surveys that can wait take a seventh of a
// processor together.
var jobRules = [...]pacingRule{
	// A busy Go process polls the network only every 10 ms, so a pause follows each chunk. If all of a slow chunk counted, the most
	// overloaded nodes would get their relief last.
	Snapshot:      {isMove: true, defaultShare: cpuShare{maxChargedTime: 30 * ms}, minPause: ms, maxCredit: 20 * ms},
	Rereplication: {isMove: true, defaultShare: cpuShare{maxChargedTime: 60 * ms}, minPause: ms, maxCredit: 20 * ms},
	Flush:         {timeSlice: ms, defaultShare: cpuShare{1. / 2, 2 * ms}, shareDuringMoves: cpuShare{1. / 7, 40 * ms}},
	// A compaction would also rewrite data that is about to leave.
	Compaction: {timeSlice: ms, defaultShare: cpuShare{1. / 2, 2 * ms}, shareDuringMoves: nearlyStopped},
	// The collector would fall behind the writes if it lost the time of late wake-ups.
	ValueGC: {timeSlice: ms, defaultShare: cpuShare{1. / 2, 2 * ms}, maxCredit: 50 * ms},
	LogFile: {defaultShare: cpuShare{1. / 2, 10 * ms}},
	Survey:  {timeSlice: 200 * us, defaultShare: cpuShare{1. / 10, ms}, shareDuringMoves: nearlyStopped},
	// With a quarter, three nodes on two cores more than doubled the clients' p99. With a tenth, an estimate was wrong by 17%.
	Usage:   {timeSlice: 200 * us, defaultShare: cpuShare{1. / 7, 1600 * us}},
	Listing: {timeSlice: 500 * us, defaultShare: cpuShare{maxChargedTime: 4 * ms}},
	// A burst of small listings does not pause.
	SmallListing: {defaultShare: cpuShare{maxChargedTime: 4 * ms}, maxCredit: 20 * ms},
	// The index saves more time than it takes.
	Indexing: {timeSlice: ms, defaultShare: cpuShare{1. / 3, 2 * ms}},
	AnswerGC: {timeSlice: ms, defaultShare: cpuShare{1. / 3, 2 * ms}, maxCredit: 50 * ms},
	// A watch that resumes after a short interruption does not pause.
	WatchHistory: {defaultShare: cpuShare{1. / 3, 10 * ms}, maxCredit: 50 * ms},
}

// nearlyStopped makes each pause last maxPause.
var nearlyStopped = cpuShare{1e-4, ms}

// pacingRule says how a job pauses.
type pacingRule struct {
	timeSlice    time.Duration // the work between two pauses, for which a request may wait; timers are too coarse for less than 200 µs
	defaultShare cpuShare
	// Replaces defaultShare while moves run beside clients and the job CanWait; zero: defaultShare stays.
	shareDuringMoves cpuShare
	minPause         time.Duration // a pause lasts so long even if the job has time left
	maxCredit        time.Duration // a busy node wakes a worker late, and the job makes up for so much of that
	isMove           bool          // other jobs make way for this one
}

// cpuShare is a part of a processor's time.
type cpuShare struct {
	fraction       float64       // 0: the job does not pause
	maxChargedTime time.Duration // the most that counts of one turn; a longer turn has mostly waited for the disk or a processor
}
