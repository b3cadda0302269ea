// Package plan makes the decisions of the leading coordinator: which replicas become primaries, which copies move, and
// how fast. It is pure: callers pass the time and the nodes' reports. Package coordinator proposes the results to the
// raft log.
//
//   - health.go: the conditions of a node, which package coordinator evaluates. disk.go evaluates its disk.
//   - standing.go: what the conditions mean. Every decision reads the standing, and none the conditions.
//   - failover.go: new primaries for partitions that have lost theirs.
//   - plan.go: where copies belong, and the next steps. planner.go keeps the plan between two refreshes.
//   - handovers.go: handovers of primaries to their planned nodes.
//   - choose_changes.go, load_relief.go: the moves that begin now.
//   - moves.go, throttle.go: the budget of moves, depending on client latency. moves_bottleneck.go finds what limits them.
//   - remaining.go, problems.go: progress and problems, for operators.
package plan
