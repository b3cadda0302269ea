// Package movecost has what nodes and coordinators must agree on about the cost of a move.
package movecost

// OverheadBytes counts against the rate limit for each copy, in addition to its bytes. It is about what the copy's file
// and syncs write to the disk. Without it, the throttle could not slow the moves of tiny copies.
const OverheadBytes = 32 << 10

// BusyChunkBytes is the size of a snapshot's chunks while clients send requests. It is less than a millisecond of work,
// for which a request may wait.
const BusyChunkBytes = 128 << 10

// BytesPerCoreSecond is about how many bytes a node sends or receives in a second of CPU time, with values of 1 KiB.
const BytesPerCoreSecond = 100 << 20
