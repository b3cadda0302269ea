// Package liveness has only tests. They are the one simulation of the planner.
//
// In most worlds, the conditions of nodes last: a dead node stays dead, and
// a full disk stays full. A test that heals every fault first cannot see two protections that wait for each other.
//
// The coordinators' state, the planner, the failover and the rules of package spare are the real ones. Disks, links and the
// replication protocol are a model. The checks use the true state of that model:
//
//  1. It serves. A partition takes writes if an in-sync copy is alive, and enough live nodes have room.
//  2. It re-replicates. A partition gets all its copies, as far as live nodes have room.
//  3. Jobs end. A job that cannot end names a node that really blocks it, and the remedy ends the wait.
//  4. It settles. Afterwards no copy and no primary moves, and no node changes its standing.
//
// With skewed sizes and loads, the nodes must also reach their shares, within bounds on handovers and moved bytes.
//
// Every change of the planner must also keep the number of copies and of zones, and obey the operator's limits and pauses.
//
// Fine worlds have up to 1,024 partitions. They check the shares of the nodes, and that few copies move. Those with capacity also limit the
// time and the links of nodes, and check what clients see.
//
//	go test ./coordinator/internal/liveness -run 'TestEveryPair'
//	go test ./coordinator/internal/liveness -run 'TestRandomWorlds' -seeds 10000
//	go test ./coordinator/internal/liveness -run 'TestPlanner' -seeds 100
package liveness
