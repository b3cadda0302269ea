// Package capacity estimates how full each node and gateway is, now and after a change. The status, the previews and
// the metrics all show these figures, so they cannot disagree. The package is pure.
//
// The use of CPU time does not show how full a node is. A node with time to spare syncs its log and sends a frame for
// almost every request, so a small one can use its whole quota at a tenth of the load that it could serve. As the load
// grows, the batches grow and their number falls. The package therefore divides a node's CPU time between its requests
// and its batches, by their numbers and their relative costs. Only the part of the requests grows with the load.
//
// A gateway sends fewer frames for each request as its load grows, so the same rule applies to it.
//
// The costs are ratios, so they need no knowledge of the processor's speed. docs/reference/capacity.md has the
// measurements.
package capacity
