// Package slow finds the nodes that hold up the others, and decides when to sideline them and when they return. It is pure: the
// leading coordinator passes the time and the nodes' reports, and proposes the results.
//
//   - reports.go: what each node has measured about its peers in the last minute.
//   - distance.go: the distance between two zones is no delay.
//   - compare.go: a node is slow if most of its peers wait for it, and not for each other.
//   - failures.go: a node that fails and returns repeatedly is unhealthy too.
//   - detector.go: who is sidelined, and for how long.
//
// Package node/internal/replica acts on the decision. A wrong decision costs a copy of redundancy for a while,
// and never a write.
package slow
