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
	Collection               // counts and rewrites value files; urgent on a low disk, or if it falls behind
	LogFile                  // fills the next file of the log with zeros; urgent if the log waits for it
	Survey                   // measures the sizes of partitions; never urgent
	Usage                    // serves "kring du"; urgent on an idle node
	Listing                  // serves a costly listing or count; urgent on an idle node; the node sets its share by its processors
	SmallListing             // the same for those that take one turn
	Indexing                 // reads keys for the range index; urgent on an idle node
	Answers                  // deletes expired answers to idempotency keys; urgent if it falls behind
	History                  // reads old changes that no resumed watch selects; urgent on an idle node
)

const ms, us = time.Millisecond, time.Microsecond

// jobs shows what background work leaves to requests. Beside moves, flushes, compactions and surveys that can wait take a seventh of a
// processor together.
var jobs = [...]rule{
	// A busy Go process polls the network only every 10 ms, so a pause follows each chunk. If all of a slow chunk counted, the most
	// overloaded nodes would get their relief last.
	Snapshot:      {moves: true, usual: part{counted: 30 * ms}, shortest: ms, madeUp: 20 * ms},
	Rereplication: {moves: true, usual: part{counted: 60 * ms}, shortest: ms, madeUp: 20 * ms},
	Flush:         {turn: ms, usual: part{1. / 2, 2 * ms}, besideMoves: part{1. / 7, 40 * ms}},
	// A compaction would also rewrite data that is about to leave.
	Compaction: {turn: ms, usual: part{1. / 2, 2 * ms}, besideMoves: nearlyStopped},
	// The collector would fall behind the writes if it lost the time of late wake-ups.
	Collection: {turn: ms, usual: part{1. / 2, 2 * ms}, madeUp: 50 * ms},
	LogFile:    {usual: part{1. / 2, 10 * ms}},
	Survey:     {turn: 200 * us, usual: part{1. / 10, ms}, besideMoves: nearlyStopped},
	// With a quarter, three nodes on two cores more than doubled the clients' p99. With a tenth, an estimate was wrong by 17%.
	Usage:   {turn: 200 * us, usual: part{1. / 7, 1600 * us}},
	Listing: {turn: 500 * us, usual: part{counted: 4 * ms}},
	// A burst of small listings does not pause.
	SmallListing: {usual: part{counted: 4 * ms}, madeUp: 20 * ms},
	// The index saves more time than it takes.
	Indexing: {turn: ms, usual: part{1. / 3, 2 * ms}},
	Answers:  {turn: ms, usual: part{1. / 3, 2 * ms}, madeUp: 50 * ms},
	// A watch that resumes after a short interruption does not pause.
	History: {usual: part{1. / 3, 10 * ms}, madeUp: 50 * ms},
}

// nearlyStopped makes each pause last longestPause.
var nearlyStopped = part{1e-4, ms}

// rule says how a job pauses.
type rule struct {
	turn        time.Duration // the work between two pauses, for which a request may wait; timers are too coarse for less than 200 µs
	usual       part
	besideMoves part          // replaces usual while moves run beside clients and the job CanWait; zero: usual stays
	shortest    time.Duration // a pause lasts so long even if the job has time left
	madeUp      time.Duration // a busy node wakes a worker late, and the job makes up for so much of that
	moves       bool          // other jobs make way for this one
}

// part is a part of a processor's time.
type part struct {
	share   float64       // 0: the job does not pause
	counted time.Duration // the most that counts of one turn; a longer turn has mostly waited for the disk or a processor
}
