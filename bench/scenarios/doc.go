// Package scenarios changes a cluster under load, as a YAML file describes, and reports the effects on users:
//
// This package is not part of Kring's public Go API: any release may change it.
//
//   - the time until the cluster noticed a change
//   - the time until every sampled key could be written again, and until all copies were in place
//   - the bytes that moved, and the minimum that had to move
//   - the slowest second, failed requests, and acknowledged writes that were lost
//   - whether the histories of the sampled keys are linearizable
//
// The package starts no process. The caller runs the members, and implements Cluster.
package scenarios
