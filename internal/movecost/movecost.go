// Package movecost has what nodes and coordinators must agree on about the cost of a move.
package movecost

// OverheadBytes counts against the rate limit for each copy, in addition to its bytes. Its files, decisions and syncs cost as much as
// sending that many bytes.
const OverheadBytes = 256 << 10
