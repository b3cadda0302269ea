// Package experiment starts systems on this machine, and measures them with fixed lists of steps.
//
// This package is not part of Kring's public Go API: any release may change it.
//
//   - RunStandard shows how fast the data path is and what it costs.
//   - RunCost shows how the cost of a request depends on the number of nodes, the value size and the number of keys.
//   - RunCompare measures Kring beside other stores.
//
// # Comparisons
//
// In every round, each system is started, loaded, measured and stopped in its turn.
//
// Each turn runs in its own process (Serve), which holds the load generator and starts the servers of the system.
// RunCompare sends the steps to its standard input, and reads the results from its standard output. So every
// system gets a fresh generator. The clients of the peers are in a separate binary and module, which users of Kring do
// not need.
//
// The systems have different guarantees. Each system states its Guarantee, and every ratio lists the differences
// between the two sides (Differences). If a side does not state its guarantee, there is no ratio.
package experiment
